package secrets

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/lookupd/lookupd/internal/files"
)

// read reads a file that others may not write, nor read if it is secret. Links are
// followed, as they are what Kubernetes and certbot give: what counts is the file itself.
func read(path string, secret bool) (content []byte, err error) {
	content, info, err := files.ReadRegular(path)
	if err != nil {
		return nil, err
	}
	if err := check(info, secret); err != nil {
		return nil, fmt.Errorf("%s has mode %04o: %w", path, info.Mode().Perm(), err)
	}
	return content, nil
}

// readPEM is read for certificates and keys.
func readPEM(path string, secret bool) ([]byte, error) {
	text, err := read(path, secret)
	if err != nil {
		return nil, err
	}
	return wholePEM(path, text)
}

// wholePEM mends what 'cat old.pem new.pem' makes of files without a line end, or with a byte
// order mark. The error is that a part cannot be read: package pem would skip it in silence, and
// a CA that is missed shows only when the last certificate of the other has gone.
func wholePEM(path string, text []byte) ([]byte, error) {
	begin := []byte("-----BEGIN ")
	text = bytes.ReplaceAll(text, []byte(files.ByteOrderMark), nil)
	text = bytes.ReplaceAll(text, begin, append([]byte("\n"), begin...))
	parts, begun := 0, bytes.Count(text, begin)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		parts++
	}
	if parts != begun {
		return nil, fmt.Errorf("%s: %d of %d certificates or keys are cut or damaged: copy them again", path, begun-parts, begun)
	}
	return text, nil
}

// LoadRoots reads certificates that a client is to trust.
func LoadRoots(path string) (*x509.CertPool, error) {
	text, _, err := files.Read(path)
	if err != nil {
		return nil, err
	}
	if text, err = wholePEM(path, text); err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return roots, nil
}

const (
	groupReads  = 0o040
	worldReads  = 0o004
	othersWrite = 0o022
	others      = 0o077
)

// check allows the group to read what belongs to root: an orchestrator hands
// secrets over in that way.
func check(info fs.FileInfo, secret bool) error {
	mode := info.Mode().Perm()
	advice := "chmod 0600"
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == 0 {
		mode &^= groupReads
		advice += ", or set defaultMode: 0440 if it is in a Kubernetes Secret"
	}
	switch {
	case mode&othersWrite != 0:
		return errors.New("others can write it: chmod go-w")
	case secret && mode&others != 0:
		return errors.New("others can read it: " + advice)
	}
	return nil
}
