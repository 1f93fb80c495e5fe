package httpapi

import (
	"net"
	"net/http"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/front"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// Handler is what Open serves, for tests that need no socket.
func (s *Server) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		socket, _ := net.Pipe()
		if err := s.front.ServeOne(socket, w, r); err != nil {
			panic(err)
		}
	})
}

// Timeouts lets a test on the kernel's sockets change the timeouts. All others wait for the real ones in a bubble.
func (c *Config) Timeouts() *front.Timeouts { return &c.timeouts }

// ExhaustWatchBudget makes watches pause for the next seconds as they do while many large lists keep changing.
func (s *Server) ExhaustWatchBudget() {
	for range 2 {
		s.watches.pacer.budget.ReserveN(time.Now(), watchReadBurst)
	}
}

// These constants expose the request size limits.
const (
	MaxHeader = maxHeader
	MaxURL    = maxURL
	MaxBody   = maxBody
)

// MaxQueuedMessages is how far a watcher may fall behind.
const MaxQueuedMessages = maxQueuedMessages

// Documents returns each JSON document type, keyed by the name of its schema.
func Documents() map[string]any {
	type Nodes struct {
		Producers []registry.Node `json:"producers"` // The registered nsqds.
	}
	return map[string]any{
		"lookup": registry.Topic{}, "nodes": Nodes{}, "targets": []api.Target{},
		"status": api.Status{}, "check": api.Check{}, "producers": api.ProducersPage{},
		"producer": api.ProducerTopics{}, "topics": api.TopicsPage{}, "topic": api.TopicState{}, "nsqds": api.NSQDs{},
		"event": api.Changes{}, "history": api.History{}, "addresses": api.Addresses{},
		"autopilot": api.AutopilotState{},
		"removal":   api.Removal{}, "transfer": api.Transfer{}, "import": api.Import{}, "imported": api.Imported{},
		"config": api.Settings{}, "log-level": api.LogLevel{}, "error": api.Error{},
		"unused": api.UnusedPage{}, "selection": api.Selection{}, "outcome": api.Outcome{}, "clients": api.Clients{},
		"leftovers": api.LeftoversPage{}, "leftover-selection": api.LeftoverSelection{},
		"leftover-outcome": api.LeftoverOutcome{}, "watch-list": api.WatchList{}, "watch-change": api.WatchChange{},
	}
}

// WaitingForSlots returns the number of requests that wait for a connection slot.
func (s *Server) WaitingForSlots() int {
	forSlot, _ := s.front.Waiting()
	return forSlot
}

// Routes returns every row of the route table as "METHOD path", including those that the configuration turns off.
func (s *Server) Routes() (routes []string) {
	for _, row := range append(s.legacyRoutes(), s.ownRoutes()...) {
		routes = append(routes, row.method+" "+row.path)
	}
	return routes
}
