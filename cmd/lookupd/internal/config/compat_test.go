package config

import (
	"testing"

	"github.com/lookupd/lookupd/session"
)

func TestDeprecatedLimitsKeepTheirCapacity(t *testing.T) {
	t.Parallel()
	const n = 1_000_000
	for name, allowed := range map[string]func(*Config) int{
		"tcp-max-connections":              func(cfg *Config) int { return cfg.TCP.MaxConnections },
		"http-max-connections":             (*Config).MaxHTTPConnections,
		"tcp-max-connections-per-address":  func(cfg *Config) int { return cfg.TCP.MaxConnectionsPerAddress },
		"http-max-connections-per-address": func(cfg *Config) int { return cfg.TCP.MaxConnectionsPerAddress },
		"max-topics": func(cfg *Config) int {
			return session.LimitsFor(cfg.MaxRegistrations).Topics
		},
		"max-channels-per-topic": func(cfg *Config) int {
			return session.LimitsFor(cfg.MaxRegistrations).Channels
		},
		"max-registrations-per-producer": func(cfg *Config) int {
			return session.LimitsFor(cfg.MaxRegistrations).Registrations
		},
	} {
		if cfg, err := Parse([]string{"-" + name + "=1000000"}, nil); err != nil || allowed(cfg) != n {
			t.Errorf("-%s=%d allows %d, %v", name, n, allowed(cfg), err)
		}
	}
}

func TestMinimumLimitsStayUsable(t *testing.T) {
	t.Parallel()
	cfg, err := Parse([]string{"-max-connections=1", "-max-registrations=1"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if l := session.LimitsFor(cfg.MaxRegistrations); cfg.MaxHTTPConnections() < 1 || l.Channels < 1 ||
		l.Registrations < 1 || l.Topics < 1 {
		t.Errorf("%d HTTP connections, %+v", cfg.MaxHTTPConnections(), l)
	}
}
