package membership

import (
	"log"
	"log/slog"
	"net"
	"regexp"
	"strings"

	"github.com/lookupd/lookupd/internal/logring"
)

// stdLogger returns a standard logger that reads the level from memberlist's
// "[WARN] memberlist: " prefixes. Whoever reaches the gossip port can make
// memberlist warn of each packet, so it passes on few warnings a second.
func stdLogger(l *slog.Logger) *log.Logger {
	return log.New(lineWriter{l, logring.NewThrottle(l)}, "", 0)
}

// longestLine is how much of a line of memberlist's is passed on: it may hold
// what a stranger sent.
const longestLine = 256

// fromPort is the source port of a connection, which changes with each.
var fromPort = regexp.MustCompile(`:\d+$`)

type lineWriter struct {
	log      *slog.Logger
	warnings *logring.Throttle
}

func (w lineWriter) Write(line []byte) (int, error) {
	level, text, _ := strings.Cut(strings.TrimSpace(string(line)), " memberlist: ")
	text = text[:min(len(text), longestLine)]
	warns := level == "[WARN]" || level == "[ERR]" || level == "[ERROR]"
	routine := strings.HasPrefix(text, "Got ping for unexpected node") || // a host was replaced, and others do not know it yet
		strings.Contains(text, errNotAdmitted.Error()) || // Plan reports it if it lasts
		strings.Contains(text, errDialedSelf.Error()) ||
		strings.HasSuffix(text, net.ErrClosed.Error()) // this peer stops
	if warns && !routine {
		w.warnings.WarnOnce(fromPort.ReplaceAllString(text, ""), text)
	} else {
		w.log.Debug(text)
	}
	return len(line), nil
}
