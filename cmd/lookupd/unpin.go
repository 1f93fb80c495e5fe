package main

import (
	"context"
	"log/slog"

	"github.com/lookupd/lookupd/store/datadir"
)

// unpinHandler makes the log name the data directory where errors and libraries have its pinned path.
type unpinHandler struct {
	slog.Handler
	dataPath string
}

func (h unpinHandler) Handle(ctx context.Context, r slog.Record) error {
	named := slog.NewRecord(r.Time, r.Level, datadir.Unpin(r.Message, h.dataPath), r.PC)
	for attr := range r.Attrs {
		var text string
		switch value := attr.Value.Any().(type) {
		case string:
			text = value
		case error:
			text = value.Error()
		}
		if unpinned := datadir.Unpin(text, h.dataPath); unpinned != text {
			attr.Value = slog.StringValue(unpinned)
		}
		named.AddAttrs(attr)
	}
	return h.Handler.Handle(ctx, named)
}

func (h unpinHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return unpinHandler{h.Handler.WithAttrs(attrs), h.dataPath}
}

func (h unpinHandler) WithGroup(name string) slog.Handler {
	return unpinHandler{h.Handler.WithGroup(name), h.dataPath}
}
