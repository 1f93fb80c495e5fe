package discovery

import (
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

func TestHeartbeatsAreShortButLeaveTimeForUploads(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct{ heartbeat, read, write, wantHeartbeat, wantRead time.Duration }{
		"the defaults":         {30 * s, 60 * s, s, 2 * s, 5 * s},
		"no heartbeats":        {-1, s, s, 2 * s, 4 * s},
		"nsqd's default":       {0, 60 * s, s, 2 * s, 5 * s},
		"shorter ones":         {s, s, s, s, 2 * s},
		"a slow link":          {30 * s, 60 * s, 20 * s, 10 * s, 21 * s},
		"beyond nsqd's limits": {-1, 300 * s, 300 * s, 30 * s, 61 * s},
	} {
		config := nsq.Config{HeartbeatInterval: tt.heartbeat, ReadTimeout: tt.read, WriteTimeout: tt.write}
		got := withShortHeartbeats(config)
		if got.HeartbeatInterval != tt.wantHeartbeat || got.ReadTimeout != tt.wantRead {
			t.Errorf("%s: got %v and %v, want %v and %v",
				name, got.HeartbeatInterval, got.ReadTimeout, tt.wantHeartbeat, tt.wantRead)
		}
	}
}
