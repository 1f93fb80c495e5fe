package nsqconn

import (
	"encoding/binary"
	"fmt"
	"io"

	nsq "github.com/nsqio/go-nsq"
)

// maxFrameSize limits a frame, in bytes. Publishers get only short ones, but a server that is no nsqd may seem to
// announce gigabytes.
const maxFrameSize = 64 << 10

// stream is a socket with the encryption and the compression that have been negotiated.
type stream struct {
	socket *socket
	reader io.Reader
	writer flushWriter
	buffer []byte // buffer holds the last frame.
}

type flushWriter interface {
	io.Writer
	Flush() error
}

// frame is what nsqd sends. The size counts the bytes that follow it, and both numbers are big-endian:
//
//	| size (4 bytes) | kind (4 bytes) | data |
type frame struct {
	kind int32
	data []byte // data is valid until the next frame is read.
}

func (f frame) isOK() bool { return f.kind == nsq.FrameTypeResponse && string(f.data) == "OK" }

func (f frame) isHeartbeat() bool {
	return f.kind == nsq.FrameTypeResponse && string(f.data) == "_heartbeat_"
}

func (f frame) unexpected() error {
	return fmt.Errorf("unexpected frame of type %d: %.100q", f.kind, f.data)
}

// tryWrite writes and flushes a command without blocking, and reports whether the kernel has taken all of it. If not,
// the rest is in the socket's backlog.
func (s *stream) tryWrite(command []byte) bool {
	s.socket.beginNonblocking()
	// The errors are not lost, because each kind of flushWriter returns them again at its next flush.
	_, writeErr := s.writer.Write(command)
	flushErr := s.writer.Flush()
	hasBacklog := s.socket.endNonblocking()
	return writeErr == nil && flushErr == nil && !hasBacklog
}

func (s *stream) readFrame() (frame, error) {
	header, err := s.read(4)
	if err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(header)
	if size > maxFrameSize {
		return frame{}, fmt.Errorf("the server is no nsqd: its response begins with %q", header)
	}
	content, err := s.read(int(size))
	if err != nil {
		return frame{}, err
	}
	kind, data, err := nsq.UnpackResponse(content)
	return frame{kind, data}, err
}

func (s *stream) read(size int) ([]byte, error) {
	if size > len(s.buffer) {
		s.buffer = make([]byte, size)
	}
	_, err := io.ReadFull(s.reader, s.buffer[:size])
	return s.buffer[:size], err
}
