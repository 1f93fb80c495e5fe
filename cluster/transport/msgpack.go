package transport

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
)

const (
	raftReadBuffer = 64 << 10
	// maxTrustedSize is the size of the largest token that is passed on before all of it has arrived.
	maxTrustedSize = 64 << 10
)

// raftConn is a connection as Raft uses it. Its requests and responses are MessagePack, except for the data of a
// snapshot.
type raftConn struct {
	net.Conn
	tokens tokenReader
}

func newRaftConn(c net.Conn) *raftConn {
	return &raftConn{Conn: c, tokens: tokenReader{in: bufio.NewReaderSize(c, raftReadBuffer)}}
}

func (c *raftConn) Read(b []byte) (int, error) { return c.tokens.Read(b) }

// expectSnapshot lets the next size bytes pass unchecked. Call it after receiving their request, and before passing
// that on or responding. Raft does not read from c then. It has not read ahead, because a Read ends with its token.
func (c *raftConn) expectSnapshot(size int64) {
	c.tokens.current = io.LimitedReader{R: c.tokens.in, N: size}
}

// tokenReader passes MessagePack through unchanged, but withholds a large token until all of it has arrived. A token is
// a scalar, a string, or the header of an array or map.
//
// Raft's decoder (go-msgpack 2.1.5) allocates the declared length of a timestamp before reading it. Without this
// reader, a few damaged bytes could take 4 GB.
type tokenReader struct {
	in      *bufio.Reader
	current io.LimitedReader // The unread part of the current token.
}

// Read implements io.Reader. An error can lose part of a token, so Raft must close the connection, as it always does.
func (r *tokenReader) Read(b []byte) (int, error) {
	if r.current.N <= 0 {
		size, err := peekTokenSize(r.in)
		if err != nil {
			return 0, err
		}
		var from io.Reader = r.in
		if size > maxTrustedSize {
			whole := &bytes.Buffer{}
			if _, err := io.CopyN(whole, r.in, size); errors.Is(err, io.EOF) {
				return 0, io.ErrUnexpectedEOF
			} else if err != nil {
				return 0, err
			}
			from = whole
		}
		r.current = io.LimitedReader{R: from, N: size}
	}
	return r.current.Read(b)
}

// peekTokenSize returns the size of the next token, including its type byte. The types are those of
// https://github.com/msgpack/msgpack/blob/master/spec.md#formats.
func peekTokenSize(in *bufio.Reader) (int64, error) {
	first, err := in.Peek(1)
	if err != nil {
		return 0, err
	}
	switch t := int64(first[0]); {
	case t < 0xa0, t >= 0xe0: // fixint, fixmap, fixarray
		return 1, nil
	case t <= 0xbf: // fixstr
		return 1 + t - 0xa0, nil
	case t <= 0xc3: // nil, bool, and the unused type that the decoder rejects
		return 1, nil
	case t <= 0xc6: // bin
		return peekPrefixedSize(in, 1<<(t-0xc4))
	case t <= 0xc9: // ext, which has a tag after the length
		size, err := peekPrefixedSize(in, 1<<(t-0xc7))
		return size + 1, err
	case t <= 0xcb: // float
		return 1 + 4<<(t-0xca), nil
	case t <= 0xd3: // uint, int
		return 1 + 1<<((t-0xcc)%4), nil
	case t <= 0xd8: // fixext
		return 2 + 1<<(t-0xd4), nil
	case t <= 0xdb: // str
		return peekPrefixedSize(in, 1<<(t-0xd9))
	default: // array, map
		return 1 + 2<<((t-0xdc)%2), nil
	}
}

// peekPrefixedSize returns the size of a token that has a type byte, a big-endian length of width bytes, and data.
func peekPrefixedSize(in *bufio.Reader, width int) (int64, error) {
	header, err := in.Peek(1 + width)
	if err != nil {
		return 0, err
	}
	var length int64
	for _, b := range header[1:] {
		length = length<<8 | int64(b)
	}
	return int64(len(header)) + length, nil
}
