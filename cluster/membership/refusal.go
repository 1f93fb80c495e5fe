package membership

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// refusal is what a standalone peer sends instead of a gossip response. Peers recognize it by its exact bytes.
const refusal = "lookupd: standalone\n"

// refusalTimeout limits how long a refused connection stays open.
const refusalTimeout = time.Second

var (
	// errStandalone means that a dialed peer has sent the refusal.
	errStandalone = errors.New("it is a standalone peer without secrets, and accepts no others")
	// errRefusingAll means that this peer has not dialed, because of Config.RefuseAll.
	errRefusingAll = errors.New("this peer is standalone")
)

// refuse sends the refusal and closes the connection. It discards what the other side sends.
func refuse(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	// The first read lets Config.WrapInbound recognize an NSQ program, which must not get a response.
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return
	}
	if _, err := io.WriteString(conn, refusal); err == nil {
		_, _ = io.Copy(io.Discard, conn) // Closing with unread data would reset the connection.
	}
}
