package discovery

import (
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

func TestHeartbeatsLeaveAnUploadItsWriteTimeout(t *testing.T) {
	const s, nsqdDefault, none = time.Second, 0, -1
	for name, tt := range map[string]struct{ heartbeat, read, write, wantHeartbeat, wantRead time.Duration }{
		"the defaults":          {30 * s, 60 * s, s, nsqdDefault, 60 * s},
		"no heartbeats":         {none, s, s, nsqdDefault, 60 * s},
		"nsqd's default":        {nsqdDefault, 5 * s, s, nsqdDefault, 60 * s},
		"shorter ones":          {s, s, s, s, 2 * s},
		"longer ones":           {90 * s, 100 * s, s, nsqdDefault, 100 * s},
		"a slow link":           {5 * s, 10 * s, 30 * s, nsqdDefault, 60 * s},
		"beyond nsqd's default": {30 * s, 60 * s, 31 * s, none, 60 * s},
	} {
		config := nsq.Config{HeartbeatInterval: tt.heartbeat, ReadTimeout: tt.read, WriteTimeout: tt.write}
		got := withHeartbeats(config)
		if got.HeartbeatInterval != tt.wantHeartbeat || got.ReadTimeout != tt.wantRead {
			t.Errorf("%s: got %v and %v, want %v and %v",
				name, got.HeartbeatInterval, got.ReadTimeout, tt.wantHeartbeat, tt.wantRead)
		}
	}
}
