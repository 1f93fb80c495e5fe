// Package dev runs a cluster with NSQ's programs on this machine for 'lookupctl dev', and lets another lookupctl
// control its processes through a Unix socket.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/rpc"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/internal/text"
)

// Config holds the flags of the dev commands.
type Config struct {
	Dir  string // Dir holds the data and the logs. If it is empty, a temporary directory does.
	Keep bool   // Keep preserves the temporary directory.

	Peers, NSQDs int
	Load         int  // Load is the number of simulated nsqds.
	Messages     bool // Messages adds a publisher, two consumers and a spare nsqd.
	RequireNSQD  bool // RequireNSQD makes it an error if the nsqd program is missing.
}

// home is the directory that holds the control socket.
func (cfg Config) home() string {
	if cfg.Dir != "" {
		return cfg.Dir
	}
	return filepath.Join(os.TempDir(), "lookupd-dev-"+strconv.Itoa(os.Getuid()))
}

func (cfg Config) socket() string { return filepath.Join(cfg.home(), "control.sock") }

// command returns the command line of a subcommand that controls this cluster.
func (cfg Config) command(verb, process string) string {
	line := "lookupctl dev " + verb + " " + process
	if cfg.Dir != "" {
		line += " --dir " + text.Quote(cfg.Dir)
	}
	return line
}

// storedPeers returns the number of peers that have data in a directory.
func storedPeers(dir string) int {
	identities, _ := fs.Glob(os.DirFS(dir), "[a-z]/node.json") // The pattern is valid.
	return len(identities)
}

// Up runs the cluster until ctx ends.
func (cfg Config) Up(ctx context.Context, out *output.Printer) (err error) {
	programs, err := cfg.findPrograms()
	if err != nil {
		return err
	}
	if err := makePrivate(cfg.home()); err != nil {
		return err
	}
	listener, err := listen(ctx, cfg.socket())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	data := cfg.Dir
	if data == "" {
		if data, err = os.MkdirTemp(cfg.home(), "data-"); err != nil {
			return fmt.Errorf("cannot create a directory in %s: %w", cfg.home(), files.Reason(err))
		}
		defer func() {
			if cfg.Keep {
				out.Notef("  Data kept in %s. To continue with it: lookupctl dev --dir %s", data, data)
			} else {
				err = errors.Join(err, os.RemoveAll(data))
			}
		}()
	}
	if stored := storedPeers(data); stored > cfg.Peers {
		out.Notef("  %s has the data of %d peers. Without a majority of them, the cluster cannot start: use --peers %d",
			data, stored, stored)
	}
	c, err := newCluster(programs, data, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := c.start(ctx); err != nil {
		if ctx.Err() != nil {
			return nil // Ctrl-C while starting
		}
		return err
	}
	if err := out.Messagef("%s", strings.TrimSuffix(c.describe(ctx), "\n")); err != nil {
		return err
	}
	c.serve(listener)
	<-ctx.Done()
	out.Notef("  stopping")
	return nil
}

// makePrivate makes a directory that only this user can enter, or checks that it is one.
func makePrivate(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory: choose another with --dir", dir)
	}
	const othersWrite = 0o022
	stat, ok := info.Sys().(*syscall.Stat_t)
	if ok && int(stat.Uid) != os.Getuid() || info.Mode().Perm()&othersWrite != 0 {
		return fmt.Errorf("other users own or can change %s: choose another directory with --dir", dir)
	}
	return nil
}

// listen binds the control socket, and replaces a stale one.
func listen(ctx context.Context, path string) (net.Listener, error) {
	var dialer net.Dialer
	if conn, err := dialer.DialContext(ctx, "unix", path); err == nil {
		_ = conn.Close()
		return nil, fmt.Errorf("a dev cluster runs already, controlled by %s; stop it first, or use a different --dir",
			path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return net.Listen("unix", path)
}

// serve carries out sub-commands until the listener is closed.
func (c *cluster) serve(listener net.Listener) {
	server := rpc.NewServer()
	_ = server.RegisterName("dev", c)                // fails only for a type without such methods
	go func() { _ = http.Serve(listener, server) }() // net/rpc runs over HTTP CONNECT.
}

// Do carries out a verb on the process of that name. It is the RPC method behind the subcommands.
func (c *cluster) Do(verbAndName [2]string, message *string) (err error) {
	const timeout = time.Minute // The slowest subcommand waits for an election.
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	*message, err = c.do(ctx, verbAndName[0], verbAndName[1])
	return err
}

// Call sends a subcommand to the running dev process.
func (cfg Config) Call(ctx context.Context, verb, name string) (message string, err error) {
	client, err := rpc.DialHTTP("unix", cfg.socket())
	if err != nil {
		return "", fmt.Errorf("no dev cluster answers: %w\nStart one with 'lookupctl dev', "+
			"or pass the --dir of the one that runs", err)
	}
	defer client.Close()
	defer context.AfterFunc(ctx, func() { _ = client.Close() })() // Closing cancels the call.
	err = client.Call("dev.Do", [2]string{verb, name}, &message)
	if ctx.Err() != nil {
		return "", fmt.Errorf("interrupted, but the dev cluster may still %s %s: %w", verb, name, ctx.Err())
	}
	return message, err
}
