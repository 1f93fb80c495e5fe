package migrate

import "testing"

func TestLoopbackAddressIsProbedAtTheHostOfItsNSQD(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ nsqd, address, want string }{
		{"nsqd1:4151", "127.0.0.1:4160", "nsqd1:4160"},
		{"[fd00::1]:4151", "localhost:4160", "[fd00::1]:4160"},
		{"nsqd1:4151", ":4160", "nsqd1:4160"},
		{"nsqd1:4151", "old1:4160", "old1:4160"},
		{"nsqd1:4151", "no port", "no port"},
		{"127.0.0.2:4151", "127.0.0.1:4160", "127.0.0.1:4160"},
	} {
		if got := (&Target{Address: tt.nsqd}).fromThisHost(tt.address); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
