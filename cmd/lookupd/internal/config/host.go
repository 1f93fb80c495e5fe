package config

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"syscall"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/netstack"
)

// minFiles is the number of file descriptors needed for the data, the listeners, eight other peers and a few clients.
const minFiles = 128

// reservedFiles is the number of file descriptors set aside for the data, the listeners and other peers.
const reservedFiles = 96

// ErrFileLimit means that the process may not open enough files to run a peer.
var ErrFileLimit = errors.New("limit on open files is too low")

// fileLimit returns RLIMIT_NOFILE, or an error if that is too low. The Go runtime has already raised the soft limit to
// the hard limit.
func fileLimit() (uint64, error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0, fmt.Errorf("limit on open files: %w", err)
	}
	files := uint64(limit.Cur)
	if files < minFiles {
		return 0, fmt.Errorf("%w: %d, at least %d are needed: raise it with ulimit -n or LimitNOFILE",
			ErrFileLimit, files, minFiles)
	}
	return files, nil
}

// ApplyFileLimit lowers the connection limits to fit RLIMIT_NOFILE, so that clients cannot use up the file descriptors
// that Raft needs.
func (cfg *Config) ApplyFileLimit(log *slog.Logger) error {
	files, err := fileLimit()
	if err != nil {
		return err
	}
	level := slog.LevelWarn
	if !cfg.IsSet("max-connections") { // Lowering a default does not deserve a warning.
		level = slog.LevelInfo
	}
	if needed := cfg.filesNeeded(); cfg.fitFileLimit(int(min(files, 1<<30))) {
		log.Log(context.Background(), level,
			"-max-connections was reduced: raise the open-file limit with ulimit -n or LimitNOFILE",
			"files", files, "needed", needed, "max-connections", cfg.TCP.MaxConnections,
			"max-connections-per-address", cfg.TCP.MaxConnectionsPerAddress)
	}
	return nil
}

// filesNeeded returns the number of file descriptors in use when all connection limits are reached.
func (cfg *Config) filesNeeded() int {
	http := cfg.TCP.MaxConnections / 2
	return cfg.TCP.MaxConnections + http + httpapi.Reserve(http) + reservedFiles
}

// fitFileLimit lowers the connection limits to fit the given number of file descriptors, and reports whether that was
// necessary. One IP address then gets at most half of the HTTP connections.
func (cfg *Config) fitFileLimit(files int) bool {
	if cfg.filesNeeded() <= files {
		return false
	}
	clients := files - reservedFiles
	room := (clients - min(httpapi.Reserve(clients), clients/10)) / 3 * 2
	cfg.TCP.MaxConnections, cfg.TCP.MaxConnectionsPerAddress = room, min(cfg.TCP.MaxConnectionsPerAddress, room/4)
	return true
}

// checkPorts briefly binds all listen addresses to find those that are in use, not permitted or not on this host. For a
// port that is held or movable, it binds any free port of the same address instead.
func (cfg *Config) checkPorts(stack netstack.Stack, held []listenAddress) error {
	for _, l := range cfg.listenAddresses() {
		host, port := splitAddress(l.value)
		isHeld := slices.ContainsFunc(held, func(other listenAddress) bool {
			_, otherPort := splitAddress(other.value)
			return otherPort == port
		})
		if isHeld || cfg.isMovable(l.name) {
			if isWildcard(host) {
				continue
			}
			l.value = net.JoinHostPort(host, "0")
		}
		listener, err := stack.Listen(context.Background(), net.ListenConfig{}, l.value)
		isDefaultPeerPort := port == "4162" || port == "4163"
		if errors.Is(err, syscall.EADDRINUSE) && isDefaultPeerPort {
			err = fmt.Errorf("%w. Another lookupd may have it as its default -peer-address or -gossip-address", err)
		}
		if err != nil {
			return portFault(l.name, err)
		}
		defer listener.Close()
		if l.name == "gossip-address" {
			udp, err := stack.ListenPacket(l.value)
			if err != nil {
				return portFault(l.name, err)
			}
			defer udp.Close()
		}
	}
	return nil
}

func portFault(flag string, err error) error {
	summary := "-" + flag + " cannot be opened"
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		summary += ": " + errno.Error()
	}
	return fault{fmt.Errorf("-%s: %w", flag, err), summary}
}
