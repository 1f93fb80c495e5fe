// Package secretstest makes certificates for tests, wrong ones too.
package secretstest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
)

// Cluster is the name in certificates for which a test gives no other.
const Cluster = "test"

// Authority signs certificates.
type Authority struct{ tls.Certificate }

// NewAuthority makes one of its own key.
func NewAuthority(t testing.TB, changes ...func(*x509.Certificate)) *Authority {
	t.Helper()
	asAuthority := func(c *x509.Certificate) {
		c.Subject = pkix.Name{CommonName: "authority of " + t.Name()}
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage, c.URIs, c.ExtKeyUsage = true, true, x509.KeyUsageCertSign, nil, nil
	}
	return &Authority{SelfSigned(t, append(changes, asAuthority)...).TLS(t)}
}

// PEM returns the authorities' certificates.
func PEM(authorities ...*Authority) []byte {
	var all []byte
	for _, a := range authorities {
		all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Leaf.Raw})...)
	}
	return all
}

// Pair is a certificate with its key.
type Pair struct{ Certificate, Key []byte } // PEM

// TLS returns the pair as crypto/tls wants it.
func (p Pair) TLS(t testing.TB) tls.Certificate {
	t.Helper()
	return must(tls.X509KeyPair(p.Certificate, p.Key))
}

// SelfSigned is Issue without an authority.
func SelfSigned(t testing.TB, changes ...func(*x509.Certificate)) Pair {
	t.Helper()
	return (&Authority{}).Issue(t, changes...)
}

// Issue signs a certificate of any peer of Cluster, or what the changes make of
// it.
func (a *Authority) Issue(t testing.TB, changes ...func(*x509.Certificate)) Pair {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "test"}}
	Valid(-time.Hour, time.Hour)(template)
	Usage(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)(template)
	URIs("lookupd://" + Cluster + "/peer")(template)
	for _, change := range changes {
		change(template)
	}
	certificate, key, err := secrets.Issue(template, a.Certificate)
	if err != nil {
		t.Fatal(err)
	}
	return Pair{certificate, key}
}

// URIs gives a certificate these names, valid or not.
func URIs(texts ...string) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.URIs = nil
		for _, text := range texts {
			c.URIs = append(c.URIs, must(url.Parse(text)))
		}
	}
}

// Valid makes a certificate valid from and to so long from now.
func Valid(from, to time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotBefore, c.NotAfter = time.Now().Add(from), time.Now().Add(to) }
}

// Usage gives a certificate these uses.
func Usage(usages ...x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = usages }
}

// Write puts a pair and authorities into files.
func Write(t testing.TB, dir string, pair Pair, authorities []byte) secrets.Files {
	t.Helper()
	files := secrets.Files{
		Certificate: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), Authorities: filepath.Join(dir, "ca.pem"),
	}
	Replace(t, files.Authorities, authorities)
	Replace(t, files.Certificate, pair.Certificate)
	Replace(t, files.Key, pair.Key)
	return files
}

// Replace writes a file that only its owner reads, and that nobody sees in part.
func Replace(t testing.TB, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// GossipKey returns a new key as it stands in a file, with its line's end.
func GossipKey() string {
	key := make([]byte, secrets.GossipKeyBytes)
	_, _ = rand.Read(key) // never fails
	return base64.StdEncoding.EncodeToString(key) + "\n"
}

// WriteGossipKeys puts keys into a file of dir.
func WriteGossipKeys(t testing.TB, dir string, keys ...string) (path string) {
	t.Helper()
	path = filepath.Join(dir, "gossip.key")
	Replace(t, path, []byte(strings.Join(keys, "")))
	return path
}

// Follow returns a function that reads files whenever it is called. It keeps the certificates that it has while they
// are unchanged or unusable, and begins with a placeholder. It returns nil if no files are given.
func Follow(files secrets.Files) func() *secrets.Certificates {
	if !files.Given() {
		return nil
	}
	var mu sync.Mutex
	current := must(secrets.Placeholder(time.Now()))
	return func() *secrets.Certificates {
		mu.Lock()
		defer mu.Unlock()
		if next, err := files.Load(time.Now()); err == nil && !next.Same(current) {
			current = next
		}
		return current
	}
}

// Keys returns a function that returns these results of GossipKey.
func Keys(lines ...string) func() secrets.GossipKeys {
	var keys secrets.GossipKeys
	for _, line := range lines {
		keys = append(keys, must(base64.StdEncoding.DecodeString(line)))
	}
	return func() secrets.GossipKeys { return keys }
}

// must is for what cannot fail unless a test asks for nonsense.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Host makes a certificate one for servers of these names and of 127.0.0.1.
func Host(names ...string) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.URIs, c.DNSNames, c.IPAddresses = nil, names, []net.IP{net.IPv4(127, 0, 0, 1)}
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	}
}

// WriteServer puts a server's pair into files.
func WriteServer(t testing.TB, dir string, pair Pair) secrets.ServerFiles {
	t.Helper()
	files := secrets.ServerFiles{Certificate: filepath.Join(dir, "http.pem"), Key: filepath.Join(dir, "http-key.pem")}
	Replace(t, files.Certificate, pair.Certificate)
	Replace(t, files.Key, pair.Key)
	return files
}
