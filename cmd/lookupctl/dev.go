package main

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
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/files"
)

// dev holds the flags of the dev commands.
type dev struct {
	out  *output.Printer
	dir  string // "" for the default
	keep bool
	size devSize
}

func newDev(e *env) *cobra.Command {
	d := &dev{out: e.out}
	up := func(use, short string) *cobra.Command {
		cmd := e.command(use, short, nil)
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			d.size.nsqdAsked = cmd.Flags().Changed("nsqd")
			return d.up(cmd.Context())
		}
		cmd.Flags().BoolVar(&d.keep, "keep", false, "do not remove the data at the end")
		cmd.Flags().IntVar(&d.size.peers, "peers", 3, fmt.Sprintf("number of peers, 1 to %d", maxDevPeers))
		cmd.Flags().IntVar(&d.size.nsqds, "nsqd",
			1, fmt.Sprintf("number of nsqds, 0 to %d, if nsqd is on PATH", maxDevNSQDs))
		cmd.Flags().IntVar(&d.size.load, "load", 0, fmt.Sprintf("number of simulated nsqds, 0 to %d", maxDevLoad))
		return cmd
	}
	control := func(verb, short string) *cobra.Command { // These commands call the running dev process.
		return e.command(verb+" PROCESS", short, func(ctx context.Context, e *env, args []string) error {
			message, err := callDev(ctx, d.socket(), verb, args[0])
			if err == nil {
				e.out.Linef("%s", message)
			}
			return err
		})
	}
	cmd := up("dev", "Run a test cluster on this machine")
	cmd.Long = `Runs three real peers on loopback until you press Ctrl-C.
Also starts nsqd and nsqadmin if they are on PATH. --load adds simulated nsqds: sessions as real ones have them,
without messages. From another terminal, the sub-commands kill, start and restart one of the processes.`
	cmd.PersistentFlags().StringVar(&d.dir, "dir", "",
		"directory for data and logs; existing data is reused (default: a temporary directory)")
	cmd.AddCommand(up("up", "Same as dev alone"),
		control("kill", "Kill a process without warning and measure the impact on clients"),
		control("start", "Start a process that does not run"),
		control("restart", "Stop a process properly and start it again"),
		control("logs", "Print the end of a process' log, and where it is"),
	)
	return cmd
}

// home is the directory that holds the control socket.
func (d *dev) home() string {
	if d.dir != "" {
		return d.dir
	}
	return filepath.Join(os.TempDir(), "lookupd-dev-"+strconv.Itoa(os.Getuid()))
}

func (d *dev) socket() string { return filepath.Join(d.home(), "control.sock") }

// up runs the cluster until ctx ends.
func (d *dev) up(ctx context.Context) (err error) {
	programs, err := d.size.findPrograms()
	if err != nil {
		return err
	}
	if err := makePrivate(d.home()); err != nil {
		return err
	}
	listener, err := listenDev(ctx, d.socket())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	data := d.dir
	if data == "" {
		if data, err = os.MkdirTemp(d.home(), "data-"); err != nil {
			return fmt.Errorf("cannot create a directory in %s: %w", d.home(), files.Reason(err))
		}
		defer func() {
			if d.keep {
				d.out.Notef("  Data kept in %s. To continue with it: lookupctl dev --dir %s", data, data)
			} else {
				err = errors.Join(err, os.RemoveAll(data))
			}
		}()
	}
	c, err := newDevCluster(programs, data, d.size)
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
	if err := d.out.Messagef("%s", strings.TrimSuffix(c.describe(ctx), "\n")); err != nil {
		return err
	}
	serveDev(listener, c)
	<-ctx.Done()
	d.out.Notef("  stopping")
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

// listenDev binds the control socket, and replaces a stale one.
func listenDev(ctx context.Context, path string) (net.Listener, error) {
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

// serveDev carries out sub-commands until the listener is closed.
func serveDev(listener net.Listener, c *devCluster) {
	server := rpc.NewServer()
	_ = server.RegisterName("dev", &devControl{cluster: c}) // fails only for a type without such methods
	go func() { _ = http.Serve(listener, server) }()        // net/rpc runs over HTTP CONNECT.
}

// devControl is the RPC service behind the subcommands. It runs one at a time.
type devControl struct {
	mu      sync.Mutex
	cluster *devCluster
}

// Do carries out a verb on the process of that name.
func (d *devControl) Do(verbAndName [2]string, message *string) (err error) {
	const timeout = time.Minute // The slowest subcommand waits for an election.
	d.mu.Lock()
	defer d.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	*message, err = d.cluster.do(ctx, verbAndName[0], verbAndName[1])
	return err
}

// callDev sends a subcommand to the running dev process.
func callDev(ctx context.Context, socket, verb, name string) (message string, err error) {
	client, err := rpc.DialHTTP("unix", socket)
	if err != nil {
		return "", fmt.Errorf("no dev cluster answers: %w\nStart one with 'lookupctl dev'", err)
	}
	defer client.Close()
	defer context.AfterFunc(ctx, func() { _ = client.Close() })() // Closing cancels the call.
	err = client.Call("dev.Do", [2]string{verb, name}, &message)
	return message, err
}
