package main

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestRotationCanBeCheckedBeforeTheOldTokenIsRevoked(t *testing.T) {
	const oldToken, newToken = "old-0123456789abcdef", "new-0123456789abcdef"
	path := writeFile(t, oldToken+" # old\n"+newToken+" # new\n")
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		a, b, host := c.peers[0], c.peers[1], c.Host("consumer")
		wantStates := func(want ...string) api.Clients {
			t.Helper()
			body := a.must(http.MethodGet, api.PathClients, "")
			list := decode[api.Clients](t, body)
			var got []string
			for _, token := range list.Tokens {
				got = append(got, token.Comment+" "+string(token.State)+" "+strings.Join(token.Peers, ""))
			}
			if slices.Sort(got); !slices.Equal(got, want) || strings.Contains(body, "0123456789") {
				t.Fatalf("got %q, want %q in %s", got, want, body)
			}
			return list
		}
		wantStates("new unknown ab", "old unknown ab")

		// Two consumers share an address and a topic.
		send(t, host, http.MethodGet, b.url(lookupPath), oldToken, "")
		time.Sleep(time.Second)
		send(t, host, http.MethodGet, b.url(lookupPath), newToken, "")
		list := wantStates("new in_use ab", "old in_use ab").Clients
		if len(list) != 1 || len(list[0].Tokens) != 2 || list[0].Tokens[1].Comment != "old" {
			t.Errorf("got %+v", list)
		}

		// This stream sends its token only once, and is not among the clients.
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, b.url(api.PathEvents), nil)
		request.Header.Set(api.HeaderToken, newToken)
		stream, err := client(host).Transport.RoundTrip(request)
		noError(t, err)
		time.Sleep(api.TokenIdleTime + time.Second)
		wantStates("new in_use ab", "old unused ab")
		noError(t, stream.Body.Close())

		b.stop()
		wantStates("new unknown a", "old unknown a")
		b.start()
		a.awaitVoters(2)
		wantStates("new unknown ab", "old unknown ab")

		secretstest.Replace(t, path, []byte(newToken+" # new\n"))
		time.Sleep(2 * time.Second)
		wantStates("new unknown ab")
	}, "-lookup-token-file", path)
}
