// Package progress lets a call time out when it stalls, however long it takes on a slow link.
package progress

import (
	"context"
	"io"
	"time"
)

type key struct{}

// Report tells the callers up the chain that the work of ctx advances.
func Report(ctx context.Context) {
	if report, ok := ctx.Value(key{}).(func()); ok {
		report()
	}
}

// Watch returns a context whose reports also call f, which must not block.
func Watch(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, key{}, func() {
		f()
		Report(ctx)
	})
}

// WithTimeout returns a context that ends after d without a report. Its cause is then [context.DeadlineExceeded].
func WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(d, func() { cancel(context.DeadlineExceeded) })
	return Watch(ctx, func() { timer.Reset(d) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

// maxRead keeps reports frequent. It also limits the frames that HTTP/2 makes of a body, which the receiver sees only when complete.
const maxRead = 16 << 10

// Reader reports each read that returns data.
func Reader(ctx context.Context, r io.Reader) io.Reader {
	return readFunc(func(b []byte) (int, error) {
		n, err := r.Read(b[:min(len(b), maxRead)])
		if n > 0 {
			Report(ctx)
		}
		return n, err
	})
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }
