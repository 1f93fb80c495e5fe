package tcpproto

// What tests of the limits need to know.
const (
	MaxLine = maxLine
	MaxBody = maxBody
)

// Limits are those that a test can change.
type Limits = limits

// DefaultLimits are those of a new server.
func DefaultLimits() Limits { return defaultLimits() }

// Limits returns the limits of a server that is not open yet.
func (s *Server) Limits() *Limits { return &s.limits }
