package secrets

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Lifetimes of what Create makes.
const (
	authorityYears = 10
	peerYears      = 2
	httpYears      = 2
	backdated      = time.Hour // other peers' clocks may be behind
)

// Names of the files that Create makes.
const (
	AuthorityFile    = "ca.pem"
	AuthorityKeyFile = "ca-key.pem" // no peer needs it
	CertificateFile  = "peer.pem"
	KeyFile          = "peer-key.pem"
	GossipKeyFile    = "gossip.key"

	HTTPCertificateFile = "http.pem" // these two only where hosts are named
	HTTPKeyFile         = "http-key.pem"
)

// authorityPrefix precedes the cluster's name in the common name of its CA.
const authorityPrefix = "lookupd authority of "

// ErrExists: Create overwrites nothing.
var ErrExists = errors.New("holds secrets already")

// Exist reports whether Create has made the files in dir, or some of them, and
// which of those that peers need are missing then: it was cut off, or somebody has
// taken them away. An empty file counts as missing.
func Exist(dir string, http Hosts) (there bool, missing []string, err error) {
	needed := []string{AuthorityFile, CertificateFile, KeyFile, GossipKeyFile}
	if !http.empty() {
		needed = append(needed, HTTPCertificateFile, HTTPKeyFile)
	}
	for _, name := range append(needed, AuthorityKeyFile) {
		info, err := os.Lstat(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, nil, err
		}
		there = there || err == nil
		if name != AuthorityKeyFile && (err != nil || info.Size() == 0) {
			missing = append(missing, name)
		}
	}
	return there, missing, nil
}

// Hosts are the names and addresses of an HTTP server.
type Hosts struct {
	Names     []string
	Addresses []net.IP
}

// ParseHosts takes DNS names, of which the first label may be *, and IP addresses.
func ParseHosts(list []string) (h Hosts, err error) {
	for i, host := range list {
		if slices.Contains(list[:i], host) {
			continue
		}
		if ip := net.ParseIP(host); ip != nil {
			h.Addresses = append(h.Addresses, ip)
			continue
		}
		if !hostName.MatchString(host) || len(host) > 253 || dotted.MatchString(host) {
			return Hosts{}, fmt.Errorf("%q is neither a DNS name nor an IP address", host)
		}
		h.Names = append(h.Names, host)
	}
	return h, nil
}

var (
	hostName = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\.)*[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$`)
	dotted   = regexp.MustCompile(`^[0-9.]+$`) // a bad address, not a name
)

func (h Hosts) empty() bool { return len(h.Names)+len(h.Addresses) == 0 }

// Create makes an authority, a certificate that all peers of the cluster may
// share, and a gossip key; and a certificate for HTTPS, if there are hosts. They
// are files with mode 0600 in dir, which is made with mode 0700 if it is absent.
// If it fails, what it made is removed.
func Create(dir, cluster string, http Hosts, now time.Time) error {
	if !ValidCluster(cluster) {
		return fmt.Errorf("%q cannot be a cluster's name: use up to 63 of a-z, 0-9 and '-', which cannot be at the start or end", cluster)
	}
	made, err := generate(cluster, http, now)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if info, err := os.Stat(dir); err != nil {
		return err
	} else if info.Mode().Perm()&others != 0 {
		return fmt.Errorf("%s has mode %04o: others can enter it: chmod 0700", dir, info.Mode().Perm())
	}
	if there, _, err := Exist(dir, Hosts{}); err != nil || there {
		return cmp.Or(err, fmt.Errorf("%s %w", dir, ErrExists))
	}
	return writeAll(dir, made)
}

// writeAll creates all of the files, or none.
func writeAll(dir string, files map[string][]byte) (err error) {
	var written []string
	defer func() {
		if err != nil {
			for _, path := range written {
				err = errors.Join(err, os.Remove(path))
			}
		}
	}()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := writeNew(path, content); err != nil {
			return err
		}
		written = append(written, path)
	}
	return nil
}

// writeNew never writes to what is there already, a link included.
func writeNew(path string, content []byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// generate returns the content of each file.
func generate(cluster string, http Hosts, now time.Time) (files map[string][]byte, err error) {
	authority := template(authorityPrefix+cluster, now, authorityYears)
	authority.IsCA, authority.BasicConstraintsValid, authority.MaxPathLenZero = true, true, true
	authority.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	peer := template("lookupd peer of "+cluster, now, peerYears)
	peer.URIs = []*url.URL{Name{Cluster: cluster, Role: RolePeer}.URI()}
	peer.KeyUsage = x509.KeyUsageDigitalSignature
	peer.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

	files = map[string][]byte{GossipKeyFile: gossipKey()}
	if files[AuthorityFile], files[AuthorityKeyFile], err = Issue(authority, tls.Certificate{}); err != nil {
		return nil, err
	}
	by, err := tls.X509KeyPair(files[AuthorityFile], files[AuthorityKeyFile])
	if err != nil {
		return nil, err
	}
	if files[CertificateFile], files[KeyFile], err = Issue(peer, by); err != nil || http.empty() {
		return files, err
	}
	files[HTTPCertificateFile], files[HTTPKeyFile], err = issueHTTPS(http, by, now)
	return files, err
}

func issueHTTPS(hosts Hosts, authority tls.Certificate, now time.Time) (certificate, key []byte, err error) {
	cluster := strings.TrimPrefix(authority.Leaf.Subject.CommonName, authorityPrefix)
	server := template("lookupd HTTP of "+cluster, now, httpYears)
	server.DNSNames, server.IPAddresses = hosts.Names, hosts.Addresses
	server.KeyUsage = x509.KeyUsageDigitalSignature
	server.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} // no peer: those are clients too
	return Issue(server, authority)
}

// AddHTTPS adds an HTTPS certificate and its key to a directory that Create has made. It overwrites nothing.
func AddHTTPS(dir string, hosts Hosts, now time.Time) error {
	authority, err := loadAuthority(dir, now)
	if err != nil {
		return err
	}
	certificate, key, err := issueHTTPS(hosts, authority, now)
	if err != nil {
		return err
	}
	err = writeAll(dir, map[string][]byte{HTTPCertificateFile: certificate, HTTPKeyFile: key})
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s %w, for HTTPS too: to change the hosts, remove %s and %s first",
			dir, ErrExists, HTTPCertificateFile, HTTPKeyFile)
	}
	return err
}

// loadAuthority returns the CA in dir, with its private key.
func loadAuthority(dir string, now time.Time) (tls.Certificate, error) {
	path := filepath.Join(dir, AuthorityFile)
	authority, _, err := loadPair(path, filepath.Join(dir, AuthorityKeyFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: use the directory that 'lookupctl secrets init' made, not a peer's copy", err)
	case err == nil && now.After(authority.Leaf.NotAfter):
		err = fmt.Errorf("%s has expired: create new secrets with 'lookupctl secrets init'", path)
	}
	return authority, err
}

// Issue makes a key, and a certificate for it that an authority signs, or the key
// itself if by is empty. Both are PEM.
func Issue(template *x509.Certificate, by tls.Certificate) (certificate, key []byte, err error) {
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if by.Leaf == nil {
		by = tls.Certificate{Leaf: template, PrivateKey: own}
	}
	signed, err := x509.CreateCertificate(rand.Reader, template, by.Leaf, own.Public(), by.PrivateKey)
	if err != nil {
		return nil, nil, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(own)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}), err
}

func template(commonName string, now time.Time, years int) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, NotBefore: now.Add(-backdated), NotAfter: now.AddDate(years, 0, 0),
	}
}

func gossipKey() []byte {
	key := make([]byte, GossipKeyBytes)
	_, _ = rand.Read(key) // never fails
	return []byte("# One key on each line. A peer encrypts with the first and reads what is encrypted with any.\n" +
		base64.StdEncoding.EncodeToString(key) + "\n")
}

// Renew issues the certificates in dir anew, for as long as they were issued before. It
// needs the authority's key there. The keys of the certificates stay: only the
// certificates have to be copied to the peers. It returns the names of their files.
func Renew(dir string, now time.Time) (renewed []string, err error) {
	path := func(name string) string { return filepath.Join(dir, name) }
	authority, err := loadAuthority(dir, now)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{CertificateFile, HTTPCertificateFile} {
		if err := renew(path(name), authority, now); errors.Is(err, fs.ErrNotExist) && name == HTTPCertificateFile {
			continue
		} else if err != nil {
			return renewed, err
		}
		renewed = append(renewed, name)
	}
	return renewed, nil
}

func renew(path string, authority tls.Certificate, now time.Time) error {
	text, err := readPEM(path, false)
	if err != nil {
		return err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return fmt.Errorf("%s contains no PEM certificate", path)
	}
	old, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := old.CheckSignatureFrom(authority.Leaf); err != nil {
		return fmt.Errorf("%s was not signed by the CA in this directory: %w", path, err)
	}
	next := *old
	next.SerialNumber = nil // x509 draws another
	next.NotBefore = now.Add(-backdated)
	next.NotAfter = next.NotBefore.Add(old.NotAfter.Sub(old.NotBefore))
	signed, err := x509.CreateCertificate(rand.Reader, &next, authority.Leaf, old.PublicKey, authority.PrivateKey)
	if err != nil {
		return err
	}
	temporary := path + ".new"
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeNew(temporary, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})); err != nil {
		return err
	}
	info, err := os.Stat(path) // lookupd may read it as one of a group
	if err != nil {
		return err
	}
	err = os.Chmod(temporary, info.Mode().Perm())
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		err = errors.Join(err, os.Chown(temporary, int(owner.Uid), int(owner.Gid)))
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, path)
}
