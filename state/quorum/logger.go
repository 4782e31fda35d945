package quorum

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// logger adapts Raft's hclog output to slog. Raft logs every state change as info and every unreachable peer as an error, so each
// level is lowered by one. At "info", only what an operator may need to act on remains.
type logger struct {
	log     *slog.Logger
	name    string
	implied []any
	errors  *errorLimiter
}

func newLogger(l *slog.Logger) *logger {
	return &logger{log: l.With("part", "raft"), name: "raft", errors: &errorLimiter{at: map[string]time.Time{}}}
}

// errorLimiter remembers the errors of the last minute. Raft reports an unreachable peer several times a second, possibly for
// days.
type errorLimiter struct {
	mu sync.Mutex
	at map[string]time.Time
}

// again reports whether the same error was logged in the last minute for the same peer, which the first argument names.
func (e *errorLimiter) again(msg string, args []any) bool {
	now, what := time.Now(), fmt.Sprint(append([]any{msg}, args[:min(len(args), 2)]...)...)
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.at, func(_ string, said time.Time) bool { return now.Sub(said) >= time.Minute })
	_, said := e.at[what]
	if !said {
		e.at[what] = now
	}
	return said
}

func level(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	case hclog.Info:
		return slog.LevelDebug
	default:
		return slog.LevelDebug - 4
	}
}

// Log implements hclog.Logger.
func (l *logger) Log(at hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	if !l.log.Enabled(ctx, level(at)) || slices.Contains(args, any(errLargeAppend)) || at == hclog.Error && l.errors.again(msg, args) {
		return
	}
	for i, arg := range args {
		if f, ok := arg.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	l.log.Log(ctx, level(at), msg, args...)
}

// The methods of hclog.Logger that name a level.
func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *logger) enabled(at hclog.Level) bool {
	return l.log.Enabled(context.Background(), level(at))
}

// The methods of hclog.Logger that ask for a level.
func (l *logger) IsTrace() bool { return l.enabled(hclog.Trace) }
func (l *logger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *logger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *logger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs implements hclog.Logger.
func (l *logger) ImpliedArgs() []any { return l.implied }

// With implements hclog.Logger.
func (l *logger) With(args ...any) hclog.Logger {
	implied := append(append([]any{}, l.implied...), args...)
	return &logger{log: l.log.With(args...), name: l.name, implied: implied, errors: l.errors}
}

// Name implements hclog.Logger.
func (l *logger) Name() string { return l.name }

// Named implements hclog.Logger.
func (l *logger) Named(name string) hclog.Logger { return l.ResetNamed(l.name + "." + name) }

// ResetNamed implements hclog.Logger.
func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{log: l.log, name: name, implied: l.implied, errors: l.errors}
}

// SetLevel implements hclog.Logger. The slog handler decides the level.
func (l *logger) SetLevel(hclog.Level) {}

// GetLevel implements hclog.Logger.
func (l *logger) GetLevel() hclog.Level {
	for at := hclog.Trace; at < hclog.Error; at++ {
		if l.enabled(at) {
			return at
		}
	}
	return hclog.Error
}

// StandardLogger implements hclog.Logger.
func (l *logger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter implements hclog.Logger.
func (l *logger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer { return lines{l} }

// lines logs each write at info level.
type lines struct{ log *logger }

func (w lines) Write(p []byte) (int, error) {
	w.log.Info(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}
