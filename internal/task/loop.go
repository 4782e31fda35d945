package task

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"
)

const (
	// Interval is how often a loop checks its work when nothing wakes it.
	Interval = 10 * time.Second
	// firstRetry is the first wait after a failure. It doubles up to the loop's interval.
	firstRetry = time.Second
)

// A Loop runs the passes of a controller: at once, whenever it is woken, after a failure, and at an interval.
type Loop struct {
	// Wake signals commits and events. Signals that arrive during a pass cause one more. A closed channel counts once.
	Wake   []<-chan struct{}
	Every  time.Duration // the longest wait between two passes; zero means [Interval]
	Rest   time.Duration // the shortest
	Failed Logger
}

// On returns its arguments, for [Loop.Wake].
func On(signals ...<-chan struct{}) []<-chan struct{} { return signals }

// Run repeats pass until ctx ends.
func (l Loop) Run(ctx context.Context, pass func(context.Context) error) {
	l.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) { return 0, pass(ctx) })
}

// RunTimed is Run for a pass that may ask to be repeated sooner than the interval, by returning a positive duration.
func (l Loop) RunTimed(ctx context.Context, pass func(context.Context) (again time.Duration, err error)) {
	every, backOff, wake := cmp.Or(l.Every, Interval), firstRetry, slices.Clone(l.Wake)
	for ctx.Err() == nil {
		drain(wake)
		again, err := pass(ctx)
		l.Failed.Note(ctx, err)
		wait := Align(every)
		if err != nil {
			wait, backOff = min(backOff, every), min(2*backOff, every)
		} else {
			backOff = firstRetry
		}
		if again > 0 {
			wait = min(wait, again)
		}
		next, cancel := context.WithTimeout(ctx, wait)
		if l.Rest == 0 || Sleep(ctx, l.Rest) {
			awaitAny(append(On(next.Done()), wake...))
		}
		cancel()
	}
}

// Align shortens an interval by less than a second, so that it ends together with those of other loops. Waking the process costs
// more than an idle pass.
func Align(d time.Duration) time.Duration {
	return d - time.Duration(time.Now().Add(d).UnixNano())%min(d, time.Second)
}

// drain takes the pending signals, and forgets closed channels.
func drain(signals []<-chan struct{}) {
	for i, signal := range signals {
		select {
		case _, open := <-signal:
			if !open {
				signals[i] = nil
			}
		default:
		}
	}
}

func awaitAny(signals []<-chan struct{}) {
	cases := make([]reflect.SelectCase, len(signals))
	for i, signal := range signals {
		cases[i] = reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(signal)}
	}
	reflect.Select(cases)
}

// A Logger logs an error once, however often it recurs. The zero value logs nothing. It is not safe for concurrent use.
type Logger struct {
	log     func(message string, args ...any)
	message string
	last    string
}

// LogOnce returns a logger that writes to log, which is a method such as [slog.Logger.Warn].
func LogOnce(log func(message string, args ...any), message string) Logger {
	return Logger{log: log, message: message}
}

// Note logs the result of an attempt if it is another error than the last one, and ctx has not ended.
func (l *Logger) Note(ctx context.Context, err error) {
	switch {
	case err == nil:
		l.last = ""
	case l.log != nil && err.Error() != l.last && ctx.Err() == nil:
		l.last = err.Error()
		l.log(l.message, "err", err)
	}
}
