package nsqapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Handshake connects to an nsqd's TCP port as a consumer would, identifies itself and disconnects. A bare connect
// would prove less: proxies accept it without an nsqd, and so does the kernel for a frozen one.
func Handshake(ctx context.Context, address string) (connected bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	if _, err := io.WriteString(conn, greeting("")); err != nil {
		return true, fmt.Errorf("send IDENTIFY: %w", err)
	}
	const ok = "\x00\x00\x00\x06" + "\x00\x00\x00\x00" + "OK" // the size, the frame type and the data
	response := make([]byte, len(ok))
	if _, err := io.ReadFull(conn, response); err != nil {
		return true, fmt.Errorf("no response to IDENTIFY: %w", err)
	}
	if string(response) != ok {
		return true, errors.New("the response to IDENTIFY is not that of an nsqd")
	}
	return true, nil
}
