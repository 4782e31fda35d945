package controller

import (
	"context"
	"log/slog"

	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// UseLogger sets the global logger of controller-runtime, which parts of it use. Call it before the first client is made: without
// a logger, the library prints a stack trace once the process is 30 s old.
func UseLogger(log *slog.Logger) { ctrllog.SetLogger(logr.FromSlogHandler(quiet{log.Handler()})) }

// quiet lowers the libraries' informational messages to the debug level, and drops their verbose ones. They log every watch
// that they start, and every look at the Lease.
type quiet struct{ next slog.Handler }

func lowered(level slog.Level) slog.Level {
	if level > slog.LevelInfo {
		return level
	}
	return level + slog.LevelDebug - slog.LevelInfo
}

func (q quiet) Enabled(ctx context.Context, level slog.Level) bool {
	return q.next.Enabled(ctx, lowered(level))
}

func (q quiet) Handle(ctx context.Context, r slog.Record) error {
	r.Level = lowered(r.Level)
	return q.next.Handle(ctx, r)
}

func (q quiet) WithAttrs(attrs []slog.Attr) slog.Handler { return quiet{q.next.WithAttrs(attrs)} }

func (q quiet) WithGroup(name string) slog.Handler { return quiet{q.next.WithGroup(name)} }
