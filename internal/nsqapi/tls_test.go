package nsqapi_test

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestTLSSettingsApplyAfterUpgrade(t *testing.T) {
	t.Parallel()
	secure := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "[]")
	}))
	secure.TLS, secure.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequireAnyClientCert}, log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message":"TLS_REQUIRED","https_port":%d}`, secure.Listener.Addr().(*net.TCPAddr).Port)
	}))
	defer plain.Close()
	serverCA := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	f := secretstest.Write(t, t.TempDir(), secretstest.SelfSigned(t), serverCA)
	other := secretstest.Write(t, t.TempDir(), secretstest.SelfSigned(t), secretstest.PEM(secretstest.NewAuthority(t)))
	for name, test := range map[string]struct {
		cert, key, ca   string
		valid, connects bool
	}{
		"no certificate":  {"", "", "", true, false},
		"certificate":     {f.Certificate, f.Key, "", true, true},
		"right CA":        {f.Certificate, f.Key, f.Authorities, true, true},
		"wrong CA":        {f.Certificate, f.Key, other.Authorities, true, false},
		"missing CA file": {f.Certificate, f.Key, f.Authorities + ".gone", false, false},
		"wrong key":       {f.Certificate, other.Key, "", false, false},
		"only a key":      {"", f.Key, "", false, false},
	} {
		settings := nsqapi.TLS{Cert: test.cert, Key: test.key, RootCAFile: test.ca}
		_, err := nsqapi.New(settings.Config()).Lookupds(t.Context(), plain.URL, nsqapi.NSQDLookupds)
		if invalid := settings.Check(); (invalid == nil) != test.valid || (err == nil) != test.connects {
			t.Errorf("%s: Check: %v, request: %v", name, invalid, err)
		}
	}
}
