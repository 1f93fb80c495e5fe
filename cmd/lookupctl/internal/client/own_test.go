package client

import (
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
)

func TestOnlyAPeerWithALocalTokenNeedsNoCA(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		host, local string
		wantErr     error
		want        []string
	}{
		"loopback":       {host: "127.0.0.1", local: "local", want: []string{"https local"}},
		"localhost":      {host: "localhost", local: "local", want: []string{"https local"}},
		"with https://":  {host: "https://127.0.0.1", local: "local", wantErr: ErrUntrusted},
		"no local token": {host: "127.0.0.1", wantErr: ErrUntrusted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log tokenLog
			peer, _ := startHTTPSPeer(t, &log)
			if test.local != "" {
				offerLocalToken(t, peer, localtoken.Grant{Token: test.local, HTTPS: true})
			}
			address := strings.Replace(peer.Listener.Addr().String(), "127.0.0.1", test.host, 1)
			c := clientWith("user", &http.Transport{}, address)
			c.TrustOwnHost(netip.AddrPort{})
			if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); !errors.Is(err, test.wantErr) {
				t.Errorf("got the error %v, want %v", err, test.wantErr)
			}
			log.want(t, test.want...)
		})
	}
}

func TestUsersTokenNeedsAVerifiedCertificate(t *testing.T) {
	t.Parallel()
	log := tokenLog{refuses: "local"}
	peer, _ := startHTTPSPeer(t, &log)
	offerLocalToken(t, peer, localtoken.Grant{Token: "local", HTTPS: true})
	c := clientWith("user", &http.Transport{}, peer.Listener.Addr().String())
	c.TrustOwnHost(netip.AddrPort{})
	if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); !errors.Is(err, ErrUntrusted) {
		t.Errorf("got the error %v", err)
	}
	log.want(t, "https local")
}
