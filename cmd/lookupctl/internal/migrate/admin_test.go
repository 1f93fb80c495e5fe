package migrate

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
)

func TestAdminRequestComesFromLoopbackFirstUnlessItHasAToken(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		token string
		err   error
		want  []string
	}{
		{want: []string{"loopback"}},
		{err: io.EOF, want: []string{"loopback", "ordinary"}},
		{token: "secret", err: io.EOF, want: []string{"ordinary"}},
	} {
		m := &Migration{Lookupd: clientOf("unused")}
		m.Lookupd.Token = test.token
		var got []string
		err := m.AsAdmin(func(c *client.Client) error {
			source := "loopback"
			if c.Transport == m.Lookupd.Transport {
				source = "ordinary"
			}
			got = append(got, source)
			return test.err
		})
		if !errors.Is(err, test.err) || !slices.Equal(got, test.want) {
			t.Errorf("%+v: got %v and %v", test, got, err)
		}
	}
}
