package httpapi

import (
	"net/http"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
)

// Handler is what Open serves, for tests that need no socket.
func (s *Server) Handler() http.Handler { return s.handler() }

// Limits exposes the internal limits, so that a test can lower them.
func (c *Config) Limits() *limits { return &c.limits }

// DefaultLimits are those of DefaultConfig.
func DefaultLimits() limits { return DefaultConfig().limits }

// These constants expose the request size limits.
const (
	MaxHeader = maxHeader
	MaxURL    = maxURL
	MaxBody   = maxBody
)

// Documents returns each document type of /v1/, keyed by the name of its schema.
func Documents() map[string]any {
	return map[string]any{
		"status": cluster.Status{}, "check": Check{}, "producers": ProducersPage{}, "producer": ProducerTopics{},
		"topics": TopicsPage{}, "topic": TopicState{}, "nsqds": NSQDs{}, "event": Changes{}, "history": History{},
		"addresses": Addresses{}, "autopilot": cluster.AutopilotState{},
		"removal": cluster.Removal{}, "transfer": cluster.Transfer{}, "import": Import{}, "imported": api.Imported{},
		"config": Settings{}, "log-level": LogLevel{}, "error": api.Error{},
	}
}
