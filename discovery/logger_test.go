package discovery_test

import (
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

// newLog returns a logger and the lines that it writes.
func newLog(level slog.Level) (*slog.Logger, chan string) {
	lines := make(chan string, 100)
	return slog.New(slog.NewTextHandler(lineWriter(lines), &slog.HandlerOptions{Level: level})), lines
}

// replaceDefaultLog returns the lines of a new default logger. The calling test must not be parallel.
func replaceDefaultLog(t *testing.T, level slog.Level) chan string {
	before, writer, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(before) // This does not undo the redirection of package log.
		log.SetOutput(writer)
		log.SetFlags(flags)
	})
	logger, lines := newLog(level)
	slog.SetDefault(logger)
	return lines
}

func producerWithConfig(
	t *testing.T, config *nsq.Config, options discovery.Options, lookupd string,
) *discovery.Producer {
	t.Helper()
	p, err := discovery.NewProducerWith(config, options, lookupd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

// rejectingFleet returns the address of a lookupd whose only nsqd rejects each message for good.
func rejectingFleet(t *testing.T) string {
	nsqd := newNSQD(t, nil)
	nsqd.failWith("E_BAD_MESSAGE PUB message too big")
	return newLookupd(t, nsqd.address).URL
}

// dropMessage stops a producer of a rejectingFleet after one message without a done channel.
func dropMessage(t *testing.T, p *discovery.Producer) {
	t.Helper()
	mustPublishAsync(t, p, 1, nil)
	p.Stop()
}

func wantLine(t *testing.T, lines chan string, want string) {
	t.Helper()
	if line := receive(t, lines, "a log line"); !strings.Contains(line, want) {
		t.Errorf("got the log line %q, want %q", line, want)
	}
}

const droppedLine = `level=ERROR msg="cannot publish a message" topic=orders`

func TestProducerLogsToConfigLogger(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, lookupd string) (*discovery.Producer, chan string) {
		logger, lines := newLog(slog.LevelWarn)
		config := nsq.NewConfig()
		config.Logger = logger
		return producerWithConfig(t, config, discovery.Options{}, lookupd), lines
	}
	t.Run("dropped message", func(t *testing.T) {
		t.Parallel()
		p, lines := start(t, rejectingFleet(t))
		dropMessage(t, p)
		wantLine(t, lines, droppedLine)
	})
	t.Run("ejected nsqd", func(t *testing.T) {
		t.Parallel()
		nsqds, addresses := newNSQDs(t, 2)
		nsqds[0].failWith(diskFull)
		p, lines := start(t, newLookupd(t, addresses...).URL)
		publishUntil(t, p, discovery.StateEjected, addresses[0])
		wantLine(t, lines, "ejected an nsqd")
	})
	t.Run("lookupd that refuses", func(t *testing.T) {
		t.Parallel()
		lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusUnauthorized)
		}))
		t.Cleanup(lookupd.Close)
		_, lines := start(t, lookupd.URL)
		wantLine(t, lines, "401 Unauthorized")
	})
}

func TestOptionsLoggerOverridesConfigLogger(t *testing.T) {
	t.Parallel()
	own, lines := newLog(slog.LevelError)
	overridden, unwanted := newLog(slog.LevelDebug)
	config := nsq.NewConfig()
	config.Logger = overridden
	dropMessage(t, producerWithConfig(t, config, discovery.Options{Logger: own}, rejectingFleet(t)))
	wantLine(t, lines, droppedLine)
	if len(unwanted) > 0 {
		t.Errorf("the config's logger got %q", <-unwanted)
	}
}

func TestNilConfigLoggerLeavesOnlyTheDroppedMessage(t *testing.T) {
	lines := replaceDefaultLog(t, slog.LevelDebug)
	config := nsq.NewConfig()
	config.Logger = nil
	nsqds, addresses := newNSQDs(t, 2)
	nsqds[0].failWith(diskFull)
	p := producerWithConfig(t, config, discovery.Options{}, newLookupd(t, addresses...).URL)
	publishUntil(t, p, discovery.StateEjected, addresses[0])
	p.Stop()
	dropMessage(t, producerWithConfig(t, config, discovery.Options{}, rejectingFleet(t)))
	wantLine(t, lines, droppedLine)
}

// nsq.NewConfig stores the default logger of that moment, which a program may replace later.
func TestDroppedMessageReachesALaterDefaultLogger(t *testing.T) {
	t.Run("set before NewProducer", func(t *testing.T) {
		config := nsq.NewConfig()
		lines := replaceDefaultLog(t, slog.LevelError)
		dropMessage(t, producerWithConfig(t, config, discovery.Options{}, rejectingFleet(t)))
		wantLine(t, lines, droppedLine)
	})
	t.Run("replaced after NewProducer", func(t *testing.T) {
		replaceDefaultLog(t, slog.LevelError)
		p := newProducer(t, discovery.Options{}, rejectingFleet(t))
		lines := replaceDefaultLog(t, slog.LevelError)
		dropMessage(t, p)
		wantLine(t, lines, droppedLine)
	})
}
