package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/spf13/cobra"
)

// newHelmRollbackCheck returns the command of the Helm chart's pre-rollback hook. It does not use the HTTP API,
// because the hook knows neither the cluster's CA nor its tokens.
func newHelmRollbackCheck(e *env) *cobra.Command {
	cmd := e.command("helm-rollback-check [ADDRESS...]", "Fail unless the peers at these addresses have stopped",
		func(ctx context.Context, e *env, addresses []string) error {
			dialer := net.Dialer{Timeout: e.lookupd.Timeout}
			for _, address := range addresses {
				if err := checkStopped(ctx, &dialer, address); err != nil {
					return fmt.Errorf("%w. The rollback would delete this peer, which could lose the quorum. "+
						"Remove it first with 'lookupctl peer remove' and repeat the rollback, or cancel by rolling "+
						"back to the revision that is deployed. --no-hooks skips this check", err)
				}
			}
			return nil
		})
	cmd.Hidden = true
	return cmd
}

// checkStopped returns nil if the host does not exist or refuses the connection. A peer that was removed from its
// cluster does not listen. One that does not respond may still be a member.
func checkStopped(ctx context.Context, dialer *net.Dialer, address string) error {
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close()
		return fmt.Errorf("%s is running", address)
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound || errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	return fmt.Errorf("%s may be running: %w", address, err)
}
