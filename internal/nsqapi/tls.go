package nsqapi

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/lookupd/lookupd/internal/secrets"
)

// TLS holds lookupctl's options --http-client-tls-*, which are named after nsqadmin's. All are optional.
type TLS struct {
	Cert, Key  string // files of the client certificate, for nsqds with -tls-client-auth-policy
	RootCAFile string
	SkipVerify bool
}

// Check returns an error if the settings contradict each other or a file is unusable.
func (t TLS) Check() (err error) {
	switch {
	case (t.Cert == "") != (t.Key == ""):
		return errors.New("a client certificate needs both the certificate and the key")
	case t.SkipVerify && t.RootCAFile != "":
		return errors.New("a root CA file has no effect if verification is skipped")
	case t.Cert != "":
		_, err = tls.LoadX509KeyPair(t.Cert, t.Key)
	}
	if err == nil && t.RootCAFile != "" {
		_, err = secrets.LoadRoots(t.RootCAFile)
	}
	return err
}

// Config returns the configuration for New. It reads the client certificate for each handshake, so a
// renewal needs no restart. If the CA file is unusable, which Check reports, it trusts no server.
func (t TLS) Config() *tls.Config {
	config := &tls.Config{InsecureSkipVerify: t.SkipVerify}
	if t.Cert != "" {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(t.Cert, t.Key)
			return &pair, err
		}
	}
	if t.RootCAFile != "" {
		roots, _ := secrets.LoadRoots(t.RootCAFile)
		config.RootCAs = cmp.Or(roots, x509.NewCertPool())
	}
	return config
}
