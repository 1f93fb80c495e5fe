package nsqconn

import (
	"bufio"
	"compress/flate"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/golang/snappy"
	nsq "github.com/nsqio/go-nsq"
)

// NoHeartbeats is the HeartbeatInterval that turns heartbeats off, as in go-nsq. ReadTimeout is then not used.
const NoHeartbeats = -1

// identifyRequest is the body of IDENTIFY, without the fields that concern only consumers.
type identifyRequest struct {
	ClientID           string `json:"client_id"`
	Hostname           string `json:"hostname"`
	UserAgent          string `json:"user_agent"`
	HeartbeatInterval  int64  `json:"heartbeat_interval"` // The unit is milliseconds.
	FeatureNegotiation bool   `json:"feature_negotiation"`
	TLSv1              bool   `json:"tls_v1"`
	Deflate            bool   `json:"deflate"`
	DeflateLevel       int    `json:"deflate_level"`
	Snappy             bool   `json:"snappy"`
}

// handshake prepares a new socket for publishing. As with go-nsq, nsqd may decline TLS and compression.
func handshake(socket *socket, address string, config *nsq.Config) (*stream, error) {
	// Reads are not buffered yet, because the bytes that follow a response may belong to the next layer.
	s := &stream{socket: socket, reader: socket, writer: bufio.NewWriter(socket)}
	features, err := s.identify(config)
	if err != nil {
		return nil, fmt.Errorf("IDENTIFY: %w", err)
	}

	var transport net.Conn = socket
	if features.TLSv1 {
		transport = tls.Client(socket, tlsConfigFor(address, config))
		if err := s.upgrade(transport, bufio.NewWriter(transport)); err != nil {
			return nil, fmt.Errorf("start TLS: %w", err)
		}
	}
	switch {
	case features.Deflate:
		var writer *flate.Writer
		writer, err = flate.NewWriter(transport, config.DeflateLevel)
		if err == nil {
			err = s.upgrade(flate.NewReader(transport), writer)
		}
	case features.Snappy:
		err = s.upgrade(snappy.NewReader(transport), snappy.NewBufferedWriter(transport))
	}
	if err != nil {
		return nil, fmt.Errorf("start compression: %w", err)
	}
	if features.AuthRequired {
		if err := s.authenticate(config.AuthSecret); err != nil {
			return nil, fmt.Errorf("AUTH: %w", err)
		}
	}

	s.reader = bufio.NewReader(s.reader)
	return s, nil
}

// identify returns the features that nsqd has enabled.
func (s *stream) identify(config *nsq.Config) (features nsq.IdentifyResponse, _ error) {
	request := identifyRequest{
		ClientID: config.ClientID, Hostname: config.Hostname, UserAgent: config.UserAgent,
		HeartbeatInterval: config.HeartbeatInterval.Milliseconds(), FeatureNegotiation: true,
		TLSv1: config.TlsV1, Deflate: config.Deflate, DeflateLevel: config.DeflateLevel, Snappy: config.Snappy,
	}
	if config.HeartbeatInterval == NoHeartbeats {
		request.HeartbeatInterval = -1
	}
	body, err := json.Marshal(request)
	if err != nil {
		return features, err
	}
	if _, err := s.writer.Write(nsq.MagicV2); err != nil {
		return features, err
	}
	response, err := s.call(&nsq.Command{Name: []byte("IDENTIFY"), Body: body})
	if err != nil || response.isOK() { // An nsqd that negotiates no features responds with OK.
		return features, err
	}
	err = json.Unmarshal(response.data, &features)
	return features, err
}

func tlsConfigFor(address string, config *nsq.Config) *tls.Config {
	tlsConfig := &tls.Config{}
	if config.TlsConfig != nil {
		tlsConfig = config.TlsConfig.Clone()
	}
	tlsConfig.ServerName, _, _ = net.SplitHostPort(address) // The address is valid, because it has been dialed.
	return tlsConfig
}

// upgrade switches to another layer, on which nsqd first sends OK.
func (s *stream) upgrade(reader io.Reader, writer flushWriter) error {
	s.reader, s.writer = reader, writer
	response, err := s.readResponse()
	if err == nil && !response.isOK() {
		return response.unexpected()
	}
	return err
}

func (s *stream) authenticate(secret string) error {
	if secret == "" {
		err := errors.New("nsqd requires authorization: set AuthSecret in the config")
		return &Refusal{Scope: ScopeClient, Err: err}
	}
	command, err := nsq.Auth(secret)
	if err != nil {
		return err
	}
	_, err = s.call(command)
	return err
}

func (s *stream) call(command *nsq.Command) (frame, error) {
	if _, err := command.WriteTo(s.writer); err != nil {
		return frame{}, err
	}
	if err := s.writer.Flush(); err != nil {
		return frame{}, err
	}
	return s.readResponse()
}

// readResponse reads a response of the handshake. It skips heartbeats, which nsqd sends while it waits for its auth
// server.
func (s *stream) readResponse() (frame, error) {
	for {
		f, err := s.readFrame()
		switch {
		case err != nil:
			return frame{}, err
		case f.kind == nsq.FrameTypeError:
			return frame{}, &Refusal{Scope: ScopeClient, Err: nsq.ErrProtocol{Reason: string(f.data)}}
		case !f.isHeartbeat():
			return f, nil
		}
	}
}
