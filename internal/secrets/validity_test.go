package secrets_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// newCA returns a CA that is valid until so long from now. It is a root if parent is empty.
func newCA(t *testing.T, parent *secretstest.Authority, name string, left time.Duration) *secretstest.Authority {
	t.Helper()
	pair := parent.Issue(t, secretstest.Valid(-100*time.Hour, left), func(c *x509.Certificate) {
		c.Subject = pkix.Name{CommonName: name}
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage, c.URIs, c.ExtKeyUsage = true, true, x509.KeyUsageCertSign, nil, nil
	})
	return &secretstest.Authority{Certificate: pair.TLS(t)}
}

// crossSign returns another certificate for the name and the key of ca.
func crossSign(t *testing.T, ca, signer *secretstest.Authority, left time.Duration) *secretstest.Authority {
	t.Helper()
	template, signed := *ca.Leaf, *ca
	template.NotAfter = time.Now().Add(left)
	der, err := x509.CreateCertificate(rand.Reader, &template, signer.Leaf, ca.Leaf.PublicKey, signer.PrivateKey)
	if err == nil {
		signed.Leaf, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &signed
}

func TestIssuersOfHTTPSAndClientCertificatesCount(t *testing.T) {
	t.Parallel()
	const past, soon, leafLeft, late = -time.Minute, time.Hour, 10 * time.Hour, 100 * time.Hour
	type chain = []*secretstest.Authority
	none := &secretstest.Authority{}
	root, oldRoot := newCA(t, none, "root", late), newCA(t, none, "old root", past)
	upper := newCA(t, root, "upper", late)
	issuer := newCA(t, upper, "issuer", late)
	for name, test := range map[string]struct {
		chain              chain
		left               time.Duration
		expiring, doubtful string
		isRefused          bool
	}{
		"no chain":       {left: leafLeft},
		"lasting chain":  {chain: chain{issuer, upper, root}, left: leafLeft},
		"unrelated CA":   {chain: chain{issuer, oldRoot}, left: leafLeft},
		"renewed issuer": {chain: chain{crossSign(t, issuer, oldRoot, past), issuer}, left: leafLeft},
		"issuer expires": {chain: chain{crossSign(t, issuer, upper, soon)}, left: soon, expiring: "CN=issuer"},
		"issuer has expired": {
			chain: chain{crossSign(t, issuer, upper, past)}, left: past, expiring: "CN=issuer", isRefused: true,
		},
		"upper CA expires": {chain: chain{crossSign(t, upper, root, soon), issuer}, left: soon, expiring: "CN=upper"},
		"issuer's root has expired": {
			chain: chain{crossSign(t, issuer, oldRoot, late), oldRoot}, left: past, expiring: "CN=old root",
		},
		"expired cross-signature": {
			chain: chain{issuer, upper, crossSign(t, root, oldRoot, past), oldRoot},
			left:  leafLeft, doubtful: "CN=root",
		},
		"cross-signature beside a lasting path": {
			chain: chain{issuer, crossSign(t, upper, oldRoot, soon), upper}, left: leafLeft,
		},
	} {
		pair := issuer.Issue(t, secretstest.Host(), secretstest.Valid(-time.Hour, leafLeft))
		pair.Certificate = slices.Concat(pair.Certificate, secretstest.PEM(test.chain...))
		files := secretstest.WriteServer(t, t.TempDir(), pair)
		for _, load := range []func(time.Time) (*secrets.Certificates, error){
			files.Load, secrets.ClientFiles(files).Load,
		} {
			c, err := load(time.Now())
			if c == nil || errors.Is(err, secrets.ErrDates) != test.isRefused {
				t.Fatalf("%s: got the error %v", name, err)
			}
			isOnTime := (time.Until(c.Ends()) - test.left).Abs() < time.Minute
			if !isOnTime || c.ExpiringCA() != test.expiring || c.DoubtfulCA() != test.doubtful {
				t.Errorf("%s: ends at %v with %q, and %q is doubtful", name, c.Ends(), c.ExpiringCA(), c.DoubtfulCA())
			}
		}
	}
}

// A running peer keeps what it has loaded while the result is the same, and would then raise an alarm for ever.
func TestExpiryOfACrossSignatureIsAChange(t *testing.T) {
	t.Parallel()
	root := newCA(t, &secretstest.Authority{}, "root", 100*time.Hour)
	issuer := newCA(t, root, "issuer", 100*time.Hour)
	pair := issuer.Issue(t, secretstest.Host())
	cross := crossSign(t, root, secretstest.NewAuthority(t), time.Minute)
	pair.Certificate = slices.Concat(pair.Certificate, secretstest.PEM(issuer, cross))
	files := secretstest.WriteServer(t, t.TempDir(), pair)
	before, errBefore := files.Load(time.Now())
	after, errAfter := files.Load(time.Now().Add(2 * time.Minute))
	if err := errors.Join(errBefore, errAfter); err != nil || before.Same(after) {
		t.Errorf("got the same certificates, or the error %v", err)
	}
}
