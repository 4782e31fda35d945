// Package logs writes the agent's log so that journald and Loki can index it. Each record is one line with unique keys, and
// a line about a move has the keys move and trace_id.
package logs

import (
	"context"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/coreos/go-systemd/v22/journal"

	"github.com/drover-mesh/drover/internal/traceid"
)

// The keys that relate a line to a move.
const (
	moveKey  = "move"
	traceKey = "trace_id"
	podKey   = "pod" // a pod's name or UID
	uidKey   = "uid"
)

// New returns a logger that writes records of at least that level to w, as JSON or as key=value pairs. If w is the standard error
// and systemd has connected that to the journal, each line starts with its priority, which journald removes.
func New(w io.Writer, level slog.Level, asJSON bool) *slog.Logger {
	encoder := func(w io.Writer) slog.Handler {
		if asJSON {
			return slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level})
		}
		return slog.NewTextHandler(w, &slog.HandlerOptions{Level: level})
	}
	if toJournal, _ := journal.StderrIsJournalStream(); !toJournal || w != os.Stderr { // an invalid JOURNAL_STREAM names no journal
		return slog.New(handler{next: always(encoder(w))})
	}
	at := func(priority string) slog.Handler { return encoder(prefixed{w, priority}) }
	failure, warning, info, debug := at("<3>"), at("<4>"), at("<6>"), at("<7>") // see sd-daemon(3)
	return slog.New(handler{next: func(level slog.Level) slog.Handler {
		switch {
		case level >= slog.LevelError:
			return failure
		case level >= slog.LevelWarn:
			return warning
		case level >= slog.LevelInfo:
			return info
		}
		return debug
	}})
}

// WithMoves returns a logger that adds the move to each line about a pod that is moving. moveOf returns the ID of the running move
// of the pod with that name or UID, or "". It must not log.
func WithMoves(log *slog.Logger, moveOf func(pod string) string) *slog.Logger {
	h, ok := log.Handler().(handler)
	if !ok {
		h = handler{next: always(log.Handler())}
	}
	h.moveOf = moveOf
	return slog.New(h)
}

// Tee returns a logger that also writes each record to w, as one line of key=value pairs. w gets at least the level info.
func Tee(log *slog.Logger, w io.Writer) *slog.Logger {
	h, ok := log.Handler().(handler)
	if !ok {
		h = handler{next: always(log.Handler())}
	}
	level, first := slog.LevelInfo, h.next
	if log.Enabled(context.Background(), slog.LevelDebug) {
		level = slog.LevelDebug
	}
	second := slog.NewTextHandler(w, &slog.HandlerOptions{Level: level})
	h.next = func(level slog.Level) slog.Handler { return slog.NewMultiHandler(first(level), second) }
	return slog.New(h)
}

func always(h slog.Handler) func(slog.Level) slog.Handler {
	return func(slog.Level) slog.Handler { return h }
}

// prefixed starts each write with a prefix. slog writes a record in one call.
type prefixed struct {
	w      io.Writer
	prefix string
}

func (p prefixed) Write(line []byte) (int, error) {
	n, err := p.w.Write(append([]byte(p.prefix), line...))
	return max(0, n-len(p.prefix)), err
}

// handler keeps a logger's attributes to itself until a record is written, because that record may replace them.
type handler struct {
	next   func(slog.Level) slog.Handler
	moveOf func(pod string) string // may be nil
	attrs  fields
	prefix string // of keys, from the open groups
}

// Enabled implements [slog.Handler].
func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next(level).Enabled(ctx, level)
}

// WithAttrs implements [slog.Handler].
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Clone(h.attrs)
	for _, a := range attrs {
		h.attrs.add(h.prefix, a)
	}
	return h
}

// WithGroup implements [slog.Handler].
func (h handler) WithGroup(name string) slog.Handler {
	h.prefix = nested(h.prefix, name)
	return h
}

// Handle implements [slog.Handler].
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	all := slices.Clone(h.attrs)
	r.Attrs(func(a slog.Attr) bool {
		all.add(h.prefix, a)
		return true
	})
	if move := h.move(all); move != "" {
		all.set(slog.String(moveKey, move))
		if trace := traceid.Hex(move); trace != "" {
			all.set(slog.String(traceKey, trace))
		}
	}
	flat := slog.NewRecord(r.Time, r.Level, truncate(r.Message), r.PC)
	flat.AddAttrs(all...)
	return h.next(r.Level).Handle(ctx, flat)
}

// move returns the ID of the move that a line is about, or "".
func (h handler) move(all fields) string {
	if move := all.text(moveKey); move != "" || h.moveOf == nil {
		return move
	}
	for _, key := range []string{podKey, uidKey} {
		if pod := all.text(key); pod != "" {
			if move := h.moveOf(pod); move != "" {
				return move
			}
		}
	}
	return ""
}
