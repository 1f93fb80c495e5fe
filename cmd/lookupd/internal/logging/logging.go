// Package logging provides the daemon's logger, with NSQ's line format and a level that can change at run time.
package logging

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/logring"
)

// levelFatal is higher than any level that lookupd logs at, so selecting it silences the log.
const levelFatal = slog.LevelError + 4

var levels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError,
	"fatal": levelFatal,
}

// nsqHandler writes NSQ's line, with slog's attributes after the message:
//
//	[lookupd] 2026/01/31 22:13:39.123456 INFO: nsqd disconnected from this peer producer=n17:4150
type nsqHandler struct {
	slog.Handler // The embedded handler appends the attributes to line.
	line         *nsqLine
}

// nsqLine is the buffer that a handler and its derived handlers share.
type nsqLine struct {
	mu     sync.Mutex
	text   bytes.Buffer
	w      io.Writer
	prefix string
}

func newNSQLogger(w io.Writer, prefix string, level slog.Leveler) *slog.Logger {
	line := &nsqLine{w: w, prefix: prefix}
	return slog.New(nsqHandler{slog.NewTextHandler(&line.text, &slog.HandlerOptions{
		Level: level,
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
				return slog.Attr{} // Handle has already written these as the prefix.
			}
			return a
		},
	}), line})
}

func (h nsqHandler) Handle(ctx context.Context, r slog.Record) error {
	level := r.Level.String()
	if r.Level == slog.LevelWarn {
		level = "WARNING"
	}
	h.line.mu.Lock()
	defer h.line.mu.Unlock()
	h.line.text.Reset()
	fmt.Fprintf(&h.line.text, "%s%s %s: %s ",
		h.line.prefix, r.Time.Format("2006/01/02 15:04:05.000000"), level, r.Message)
	if err := h.Handler.Handle(ctx, r); err != nil {
		return err
	}
	_, err := fmt.Fprintln(h.line.w, strings.TrimRight(h.line.text.String(), " \n"))
	return err
}

func (h nsqHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return nsqHandler{h.Handler.WithAttrs(attrs), h.line}
}

func (h nsqHandler) WithGroup(name string) slog.Handler {
	return nsqHandler{h.Handler.WithGroup(name), h.line}
}

// These constants limit the recent log output that is kept in memory for GET /v1/logs.
const (
	maxRecentLines = 5000
	maxRecentBytes = 2 << 20
)

// Logger is the daemon's logger. Raft and memberlist also log through it.
type Logger struct {
	*slog.Logger
	level *slog.LevelVar
	ring  *logring.Ring
}

// New returns a Logger that writes to w and keeps the most recent lines in memory.
func New(w io.Writer, cfg *config.Config) *Logger {
	l := &Logger{level: new(slog.LevelVar), ring: logring.New(maxRecentLines, maxRecentBytes)}
	l.level.Set(levels[strings.ToLower(cfg.LogLevel)])
	w = io.MultiWriter(l.ring, w) // The ring comes first, so it gets the line even if w fails.
	switch options := (&slog.HandlerOptions{Level: l.level}); cfg.LogFormat {
	case "text":
		l.Logger = slog.New(slog.NewTextHandler(w, options))
	case "json":
		l.Logger = slog.New(slog.NewJSONHandler(w, options))
	default:
		l.Logger = newNSQLogger(w, cfg.LogPrefix, l.level)
	}
	return l
}

// LevelName returns the name of the current log level.
func (l *Logger) LevelName() string {
	for name, level := range levels {
		if level == l.level.Level() {
			return name
		}
	}
	return l.level.Level().String()
}

// Log returns the buffer of recent log lines.
func (l *Logger) Log() *logring.Ring { return l.ring }

// SetLogLevel changes the level and returns the previous one. It logs the change while the more verbose of the two
// levels is in effect.
func (l *Logger) SetLogLevel(name, who string) (before string, err error) {
	level, known := levels[strings.ToLower(name)]
	before = l.LevelName()
	if !known {
		return before, fmt.Errorf("%w %.80q", httpapi.ErrUnknownLevel, name)
	}
	l.level.Set(min(level, l.level.Level()))
	l.Info("log level changed", "from", before, "to", name, "by", who)
	l.level.Set(level)
	return before, nil
}
