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
	caCount     int
	purpose     purpose
	// expiring is the certificate that ends the validity of own: own itself, or one of its CAs.
	expiring, doubtfulCA *x509.Certificate
	content              [sha256.Size]byte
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
	c.purpose = purpose{"the certificate of this peer", "others"}
	authorities, err := parseAuthorities(ca)
	if err != nil {
		return nil, fileError{fmt.Errorf("%s: %w", f.Authorities, err), f.Authorities}
	}
	c.authorities, c.caCount = x509.NewCertPool(), len(authorities)
	for _, authority := range authorities {
		c.authorities.AddCert(authority)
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
	return &Certificates{own: own, authorities: x509.NewCertPool(), expiring: own.Leaf}, nil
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

func parseAuthorities(text []byte) (authorities []*x509.Certificate, err error) {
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
		authorities = append(authorities, certificate)
	}
	if len(authorities) == 0 {
		return nil, errors.New("contains no PEM certificate")
	}
	return authorities, nil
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
		c.expiring = firstToExpire(longestLived(paths))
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

// CACount returns the number of CA certificates with which other peers are verified.
func (c *Certificates) CACount() int { return c.caCount }

// Same reports whether both were loaded from the same bytes, and no CA has become doubtful in between.
func (c *Certificates) Same(other *Certificates) bool {
	return c.content == other.content && c.doubtfulCA.Equal(other.doubtfulCA)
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
	if err := examineServer(own.Leaf); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Certificate, err)
	}
	c, err := withUnknownRoots(own, purpose{"the HTTPS certificate", "clients"}, now)
	c.content = sha256.Sum256(content)
	if err != nil {
		err = fmt.Errorf("%s: %w", f.Certificate, err)
	}
	return c, err
}

func examineServer(leaf *x509.Certificate) error {
	allowed := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case len(leaf.DNSNames)+len(leaf.IPAddresses) == 0:
		return errors.New("it has no DNS name or IP address in its subject alternative names")
	case len(leaf.ExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, allowed):
		return errors.New("it is not for servers: create one with the extended key usage serverAuth")
	}
	return nil
}

// ClientFiles are the names of the PEM files of a certificate that is shown to nsqds.
type ClientFiles struct{ Certificate, Key string }

// Given reports whether any file is named.
func (f ClientFiles) Given() bool { return f != ClientFiles{} }

// Load reads the files. Like nsqadmin, which may share them, it does not check their modes. With an ErrDates it returns
// the certificate too.
func (f ClientFiles) Load(now time.Time) (*Certificates, error) {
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
	c, err := withUnknownRoots(own, purpose{"the client certificate for nsqds", "nsqds"}, now)
	c.content = sha256.Sum256(slices.Concat(public, secret))
	if err != nil {
		err = fmt.Errorf("%s: %w", f.Certificate, err)
	}
	return c, err
}
