package progress

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"time"
)

const (
	// header asks for interim responses. Clients that don't expect them accept only so many.
	header = "Drover-Progress"
	// interimEvery is the least time between two of them.
	interimEvery = 250 * time.Millisecond
)

// Follow makes a request report the progress that its server sends with [Serve].
func Follow(r *http.Request) *http.Request {
	ctx := r.Context()
	r.Header.Set(header, "1")
	return r.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		Got1xxResponse: func(int, textproto.MIMEHeader) error { Report(ctx); return nil },
	}))
}

// Serve runs work, and passes its reports to the client as "102 Processing". work must not use w.
func Serve(w http.ResponseWriter, r *http.Request, work func(context.Context)) {
	if r.Header.Get(header) == "" {
		work(r.Context())
		return
	}
	reported, done, stopped := make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for last := time.Now(); ; {
			select {
			case <-done:
				return
			case <-reported:
			}
			if time.Since(last) >= interimEvery {
				w.WriteHeader(http.StatusProcessing)
				last = time.Now()
			}
		}
	}()
	defer func() {
		close(done)
		<-stopped
	}()
	work(Watch(r.Context(), func() {
		select {
		case reported <- struct{}{}:
		default:
		}
	}))
}
