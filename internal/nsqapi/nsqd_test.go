package nsqapi_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

func TestRequestsGoOnlyToIntendedNSQD(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		address, host      string
		listens, announces int
		ok                 bool
	}{
		"same":                 {"127.0.0.1", "h", 4150, 0, true},
		"port is mapped":       {"127.0.0.1", "h", 1, 4150, true},
		"other address":        {"127.0.0.2", "h", 4150, 0, false},
		"other host":           {"127.0.0.1", "x", 4150, 0, false},
		"other port":           {"127.0.0.1", "h", 1, 0, false},
		"announces other port": {"127.0.0.1", "h", 4150, 1, false},
	} {
		const info = `{"broadcast_address":%q,"hostname":%q,"tcp_port":%d}`
		bodies := map[string]string{"/stats": stats(0, 0), "/topic/create": "", "/topic/delete": ""}
		bodies["/info"] = fmt.Sprintf(info, test.address, test.host, test.listens)
		if test.announces != 0 {
			bodies["/config/broadcast_tcp_port"] = strconv.Itoa(test.announces)
		}
		c, n, topic := nsqapi.New(nil), nsqapi.Resolver{}.Resolve(fakeNSQD(t, bodies)), registry.Name{Topic: "t"}
		_, err := c.Stats(t.Context(), n, "")
		for _, err := range []error{err, c.Create(t.Context(), n, topic), c.Delete(t.Context(), n, topic)} {
			if (err == nil) != test.ok || err != nil && !strings.Contains(err.Error(), "leads to nsqd") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestUnreadablePortProvesNoOtherIdentity(t *testing.T) {
	t.Parallel()
	n := nsqapi.Resolver{}.Resolve(fakeNSQD(t, map[string]string{
		"/info": `{"broadcast_address":"127.0.0.1","hostname":"h","tcp_port":1}`, "/config/broadcast_tcp_port": "?",
	}))
	if err := nsqapi.New(nil).CheckIdentity(t.Context(), n); !strings.Contains(fmt.Sprint(err), "cannot read") {
		t.Error(err)
	}
}
