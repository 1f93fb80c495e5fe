package secrets

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/files"
)

// endsSoon is how long before its end a certificate is worth a warning. A short-lived one gets it only in the last
// quarter of its lifetime, as in the check rule.
const endsSoon = 30 * 24 * time.Hour

// Files are the names of a peer's certificate files, all PEM.
type Files struct {
	Certificate string // the peer's, then intermediate ones if there are
	Key         string
	Authorities string // who may have signed other peers' certificates
}

// Given reports whether any file is named.
func (f Files) Given() bool { return f != Files{} }

// Certificates are what a peer shows and what it believes. They do not change.
type Certificates struct {
	own         tls.Certificate
	name        Name
	authorities *x509.CertPool
	ends        time.Time
	content     [sha256.Size]byte
}

// ErrDates: only the dates of a certificate are wrong. It has expired, or is not valid
// yet, which may be the clock's fault.
var ErrDates = errors.New("not valid at this time")

// ErrNotYetValid is the ErrDates of a certificate whose validity begins in the future.
var ErrNotYetValid = fmt.Errorf("%w", ErrDates)

// fileError attributes an error to one of several files that are loaded together.
type fileError struct {
	error
	path string
}

func (e fileError) Unwrap() error { return e.error }

// PathOf returns the path of the file that has caused an error, or "" if the error does not single one out.
func PathOf(err error) string {
	if e, ok := errors.AsType[fileError](err); ok {
		return e.path
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Path
	}
	return ""
}

// Load reads the files and makes sure that other peers with the same authorities
// would accept the certificate, as a client and as a server, at that time. While
// the clock is plainly wrong everything but the dates is checked. With an ErrDates it
// returns the certificates too.
func (f Files) Load(now time.Time) (*Certificates, error) {
	own, content, err := loadPair(f.Certificate, f.Key)
	if err != nil {
		return nil, err
	}
	ca, err := readPEM(f.Authorities, false)
	if err != nil {
		return nil, fileError{err, f.Authorities}
	}
	c := &Certificates{own: own, content: sha256.Sum256(bytes.Join([][]byte{content, ca}, []byte{0}))}
	if c.authorities, err = parseAuthorities(ca); err != nil {
		return nil, fileError{fmt.Errorf("%s: %w", f.Authorities, err), f.Authorities}
	}
	err = c.examine(now)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok { // Either file may be the wrong one.
		err = fmt.Errorf("%w: its CA is not in %s (-peer-tls-root-ca-file)", err, f.Authorities)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", f.Certificate, err)
	}
	if err != nil && !errors.Is(err, ErrDates) {
		return nil, err
	}
	return c, err
}

// Placeholder returns certificates that no other peer or client accepts, and that accept none. A peer
// uses them while its files cannot be used.
func Placeholder(now time.Time) (*Certificates, error) {
	certificate, key, err := Issue(template("lookupd without a certificate", now, 1), tls.Certificate{})
	if err != nil {
		return nil, err
	}
	own, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, err
	}
	return &Certificates{own: own, authorities: x509.NewCertPool(), ends: own.Leaf.NotAfter}, nil
}

// loadPair reads a certificate and its key, and returns what both files hold too.
func loadPair(certificate, key string) (pair tls.Certificate, content []byte, err error) {
	public, err := readPEM(certificate, false)
	if err != nil {
		return pair, nil, err
	}
	secret, err := readPEM(key, true)
	if err != nil {
		return pair, nil, fileError{err, key}
	}
	if pair, err = tls.X509KeyPair(public, secret); err != nil {
		switch {
		case !bytes.Contains(secret, []byte("PRIVATE KEY-----")):
			return pair, nil, fileError{fmt.Errorf("%s contains no PEM private key", key), key}
		case bytes.Contains(secret, []byte("ENCRYPTED")):
			return pair, nil, fileError{fmt.Errorf("%s is encrypted: remove its passphrase", key), key}
		case bytes.Count(public, []byte("BEGIN CERTIFICATE")) > 1:
			err = fmt.Errorf("%w; the first certificate must be the one of the key", err)
		}
		return pair, nil, fmt.Errorf("%s and %s: %w", certificate, key, err)
	}
	return pair, bytes.Join([][]byte{public, secret}, []byte{0}), nil
}

func parseAuthorities(text []byte) (*x509.CertPool, error) {
	pool, found := x509.NewCertPool(), false
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("contains a %s, but may contain only certificates", block.Type)
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		if !certificate.IsCA {
			return nil, fmt.Errorf("%q is not a CA certificate", certificate.Subject)
		}
		pool.AddCert(certificate)
		found = true
	}
	if !found {
		return nil, errors.New("contains no PEM certificate")
	}
	return pool, nil
}

// examine fills in what the own certificate says.
func (c *Certificates) examine(now time.Time) (err error) {
	if c.name, err = NameOf(c.own.Leaf); err != nil {
		return err
	}
	if c.name.Role != RolePeer {
		return fmt.Errorf("the certificate's name %s has the role %q, but lookupd needs one with the role %q", c.name, c.name.Role, RolePeer)
	}
	chain := []*x509.Certificate{c.own.Leaf}
	for _, der := range c.own.Certificate[1:] {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		chain = append(chain, certificate)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		var paths [][]*x509.Certificate
		if paths, err = c.verifyOwn(chain, usage, now); err != nil && !errors.Is(err, ErrDates) {
			return err
		}
		c.ends = lastEnd(paths)
	}
	if isOff(now) {
		return nil
	}
	return err // the same for both usages
}

// verifyOwn is verify, but fails with ErrDates, and the paths of another time, if the
// chain is good then.
func (c *Certificates) verifyOwn(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	paths, err := c.verify(chain, usage, now)
	if err == nil {
		return paths, nil
	}
	for _, then := range []time.Time{chain[0].NotBefore, chain[0].NotAfter} {
		if paths, failed := c.verify(chain, usage, then); failed == nil {
			return paths, cmp.Or(checkDates(paths[0], now), err)
		}
	}
	return nil, err
}

// checkDates returns an ErrDates if a certificate of chain is not valid now. An expiry counts most, because waiting
// does not end it.
func checkDates(chain []*x509.Certificate, now time.Time) (err error) {
	for i, c := range chain {
		which := "it"
		if i > 0 {
			which = fmt.Sprintf("its CA %q", c.Subject)
		}
		if now.After(c.NotAfter) {
			return fmt.Errorf("%w: %s expired on %s", ErrDates, which, c.NotAfter.UTC().Format(time.DateTime))
		}
		if now.Before(c.NotBefore) {
			err = fmt.Errorf("%w: %s is not valid before %s", ErrNotYetValid, which,
				c.NotBefore.UTC().Format(time.DateTime))
		}
	}
	return err
}

// isOff reports whether the clock was never set, or set to nonsense.
func isOff(now time.Time) bool {
	const first, last = 2020, 2099
	return now.Year() < first || now.Year() > last
}

// lastEnd returns when the last path to an authority ends.
func lastEnd(paths [][]*x509.Certificate) (last time.Time) {
	for _, path := range paths {
		first := slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last) {
			last = first.NotAfter
		}
	}
	return last
}

func (c *Certificates) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		intermediates.AddCert(certificate)
	}
	return chain[0].Verify(x509.VerifyOptions{
		Roots: c.authorities, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
}

// Own returns the certificate to show.
func (c *Certificates) Own() tls.Certificate { return c.own }

// Name returns whose the own certificate is.
func (c *Certificates) Name() Name { return c.name }

// Ends returns when other peers cease to accept the own certificate.
func (c *Certificates) Ends() time.Time { return c.ends }

// Lifetime returns the validity period of the own certificate. It returns 0 if a CA expires first, because renewing
// the certificate does not help then.
func (c *Certificates) Lifetime() time.Duration {
	if leaf := c.own.Leaf; c.ends.Equal(leaf.NotAfter) {
		return leaf.NotAfter.Sub(leaf.NotBefore)
	}
	return 0
}

// Same reports whether both were loaded from the same bytes.
func (c *Certificates) Same(other *Certificates) bool { return c.content == other.content }

// Warning returns what an operator should know at that time, or "". The text has no dates or durations, so it changes
// only if the condition does.
func (c *Certificates) Warning(now time.Time) string {
	switch left := c.ends.Sub(now); {
	case isOff(now):
		return "the clock cannot be right: certificates may seem expired or not yet valid, and peers refuse each other"
	case now.Before(c.own.Leaf.NotBefore):
		return "the certificate of this peer is not valid yet: others refuse it, check the clock of this host"
	case left <= 0:
		return "the certificate of this peer has expired: others refuse it, replace the file"
	case left < endsSoon && (c.Lifetime() == 0 || left < c.Lifetime()/4):
		return "the certificate of this peer ends soon: replace the file"
	}
	return ""
}

// Check returns the name in the chain that the other side of a connection has
// shown for usage, its own certificate first. The error says why it is not a
// peer of the own cluster.
func (c *Certificates) Check(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Name, error) {
	if len(chain) == 0 {
		return Name{}, errors.New("it sent no certificate")
	}
	if _, err := c.verify(chain, usage, now); err != nil {
		return Name{}, err
	}
	name, err := NameOf(chain[0])
	switch {
	case err != nil:
		return Name{}, err
	case name.Role != RolePeer:
		return Name{}, fmt.Errorf("its certificate has the name %s, but needs the role %q", name, RolePeer)
	case name.Cluster != c.name.Cluster:
		return Name{}, fmt.Errorf("its certificate has the name %s, but this peer's is for the cluster %q", name, c.name.Cluster)
	}
	return name, nil
}

// ServerFiles are the names of the files of a certificate that is shown to
// clients, PEM.
type ServerFiles struct {
	Certificate string // the server's, then intermediate ones if there are
	Key         string
}

// Given reports whether any file is named.
func (f ServerFiles) Given() bool { return f != ServerFiles{} }

// Load reads the files and makes sure that clients can accept the certificate at
// that time, if they trust whoever signed it. While the clock is plainly wrong
// dates do not count. With an ErrDates it returns the certificate too. What it returns
// believes no other.
func (f ServerFiles) Load(now time.Time) (*Certificates, error) {
	own, content, err := loadPair(f.Certificate, f.Key)
	if err != nil {
		return nil, err
	}
	err = examineServer(own.Leaf, now)
	if err != nil {
		err = fmt.Errorf("%s: %w", f.Certificate, err)
	}
	if err != nil && !errors.Is(err, ErrDates) {
		return nil, err
	}
	return &Certificates{own: own, ends: own.Leaf.NotAfter, content: sha256.Sum256(content)}, err
}

func examineServer(leaf *x509.Certificate, now time.Time) error {
	allowed := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case len(leaf.DNSNames)+len(leaf.IPAddresses) == 0:
		return errors.New("it has no DNS name or IP address in its subject alternative names")
	case len(leaf.ExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, allowed):
		return errors.New("it is not for servers: create one with the extended key usage serverAuth")
	case isOff(now):
		return nil
	}
	return checkDates([]*x509.Certificate{leaf}, now)
}

// ClientFiles are the names of the PEM files of a certificate that is shown to nsqds.
type ClientFiles struct{ Certificate, Key string }

// Given reports whether any file is named.
func (f ClientFiles) Given() bool { return f != ClientFiles{} }

// Load reads the files. Like nsqadmin, which may share them, it checks neither their modes nor the dates.
func (f ClientFiles) Load(time.Time) (*Certificates, error) {
	public, _, err := files.ReadRegular(f.Certificate)
	if err != nil {
		return nil, err
	}
	secret, _, err := files.ReadRegular(f.Key)
	if err != nil {
		return nil, err
	}
	own, err := tls.X509KeyPair(public, secret)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", f.Certificate, f.Key, err)
	}
	return &Certificates{own: own, ends: own.Leaf.NotAfter, content: sha256.Sum256(slices.Concat(public, secret))}, nil
}
