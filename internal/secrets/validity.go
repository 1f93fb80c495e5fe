package secrets

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// endsSoon is how long before its end a certificate is worth a warning. A short-lived one gets it only in the last
// quarter of its lifetime, as in the check rule.
const endsSoon = 30 * 24 * time.Hour

// purpose has the words with which messages refer to a certificate and to those who verify it.
type purpose struct{ certificate, verifiers string }

// firstToExpire returns the certificate that ends a path. Of equals it returns the one nearest to the leaf.
func firstToExpire(path []*x509.Certificate) *x509.Certificate {
	return slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
}

// longestLived returns the path that stays valid longest, because a verifier needs only one.
func longestLived(paths [][]*x509.Certificate) []*x509.Certificate {
	return slices.MaxFunc(paths, func(a, b []*x509.Certificate) int {
		return firstToExpire(a).NotAfter.Compare(firstToExpire(b).NotAfter)
	})
}

// pathsInFile returns each way to continue path with the certificates of a file, up to a length. It ignores those that
// have signed nothing in the path.
func pathsInFile(path, file []*x509.Certificate, maxLength int) (paths [][]*x509.Certificate) {
	last := path[len(path)-1]
	if len(path) == maxLength || isRoot(last) {
		return [][]*x509.Certificate{path}
	}
	for _, ca := range file {
		// Verifiers have their own copy of a root, which must be newer than one that had expired before it signed.
		isOutdatedRoot := isRoot(ca) && ca.NotAfter.Before(last.NotBefore)
		if isOutdatedRoot || slices.Contains(path, ca) || !bytes.Equal(last.RawIssuer, ca.RawSubject) {
			continue
		}
		if last.CheckSignatureFrom(ca) == nil {
			paths = append(paths, pathsInFile(append(slices.Clip(path), ca), file, maxLength)...)
		}
	}
	if len(paths) == 0 {
		return [][]*x509.Certificate{path}
	}
	return paths
}

func isRoot(c *x509.Certificate) bool {
	hasOwnKeyID := len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId)
	return bytes.Equal(c.RawIssuer, c.RawSubject) && hasOwnKeyID
}

// withUnknownRoots returns a certificate for verifiers whose roots lookupd does not know, and an ErrDates if it or its
// issuer is not valid now.
//
// Above the issuer, a cross-signature that nobody needs looks just like an intermediate CA. Such a CA counts until it
// expires, so that the operator is warned in time. After that it is no alarm, and only DoubtfulCA reports it.
func withUnknownRoots(own tls.Certificate, p purpose, now time.Time) (*Certificates, error) {
	const leafAndIssuer, maxChainLength = 2, 5
	var file []*x509.Certificate
	for _, der := range own.Certificate[1:] {
		if ca, err := x509.ParseCertificate(der); err == nil { // Other verifiers may accept what Go does not.
			file = append(file, ca)
		}
	}
	c, leaf := &Certificates{own: own, purpose: p}, []*x509.Certificate{own.Leaf}
	path := longestLived(pathsInFile(leaf, file, maxChainLength))
	for i := leafAndIssuer; i < len(path); i++ {
		isIssuersRoot := i == leafAndIssuer && isRoot(path[i]) // No verifier can stop short of it.
		if now.After(path[i].NotAfter) && !isIssuersRoot {
			c.doubtfulCA, path = path[i], path[:i]
		}
	}
	c.expiring = firstToExpire(path)
	issued := pathsInFile(leaf, file, leafAndIssuer)
	isValid := func(path []*x509.Certificate) bool { return checkDates(path, now) == nil }
	if isOff(now) || slices.ContainsFunc(issued, isValid) {
		return c, nil
	}
	return c, checkDates(longestLived(issued), now)
}

// Ends returns when others cease to accept the own certificate, because it or a CA that they need expires.
func (c *Certificates) Ends() time.Time { return c.expiring.NotAfter }

// ExpiringCA returns the subject of the CA that expires at Ends. It returns "" if the own certificate does.
func (c *Certificates) ExpiringCA() string {
	if c.expiring.Equal(c.own.Leaf) {
		return ""
	}
	return c.expiring.Subject.String()
}

// DoubtfulCA returns the subject of an expired CA in the file that verifiers may not need, or "".
func (c *Certificates) DoubtfulCA() string {
	if c.doubtfulCA == nil {
		return ""
	}
	return c.doubtfulCA.Subject.String()
}

// Lifetime returns the validity period of the own certificate. It returns 0 if a CA expires first, because renewing
// the certificate does not help then.
func (c *Certificates) Lifetime() time.Duration {
	if leaf := c.own.Leaf; c.expiring.Equal(leaf) {
		return leaf.NotAfter.Sub(leaf.NotBefore)
	}
	return 0
}

// Warning returns what an operator should know at that time, or "". The text has no dates or durations, so it changes
// only if the condition does.
func (c *Certificates) Warning(now time.Time) string {
	what, remedy := c.purpose.certificate, "replace the file"
	if ca := c.ExpiringCA(); ca != "" {
		what, remedy = fmt.Sprintf("the CA %q of %s", ca, what), "renew the CA, and replace the files that contain it"
	}
	switch left := c.Ends().Sub(now); {
	case isOff(now):
		return "the clock cannot be right: certificates may seem expired or not yet valid, and peers refuse each other"
	case now.Before(c.own.Leaf.NotBefore):
		return fmt.Sprintf("%s is not valid yet: %s refuse it, check the clock of this host", c.purpose.certificate,
			c.purpose.verifiers)
	case left <= 0:
		return fmt.Sprintf("%s has expired: %s refuse it, %s", what, c.purpose.verifiers, remedy)
	case left < endsSoon && (c.Lifetime() == 0 || left < c.Lifetime()/4):
		return fmt.Sprintf("%s ends soon: %s", what, remedy)
	}
	return ""
}
