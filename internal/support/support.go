// Package support collects the files of a support bundle, and writes them to an archive.
//
// A bundle holds no secrets and no pod memory, for two reasons. Each file is made by a source that this package lists; no
// directory is copied. And text that can quote a user, such as a log or an error, passes through a redactor.
package support

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/units"
)

const (
	// MaxFile limits one file, so that it fits into one message of the API.
	MaxFile = 3 << 20
	// MaxTotal limits all files of a bundle together, before compression.
	MaxTotal = 128 << 20
	// DefaultTimeout limits the collection on one node.
	DefaultTimeout = 20 * time.Second
)

// A source makes one file. read may return data together with an error, and may ignore ctx.
type source struct {
	name   string
	read   func(ctx context.Context) ([]byte, error)
	redact func(r *redactor, data []byte) []byte
}

// collect reads the sources concurrently, and sends each file when it is ready. It gives up on the rest after three quarters of
// ctx's time, so that a source that hangs is named and does not cost the others.
func collect(ctx context.Context, sources []source, r *redactor, send func(*droverv1.SupportFile) error) error {
	timeout := DefaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout*3/4)
	defer cancel()
	files := make(chan *droverv1.SupportFile, len(sources))
	pending := map[string]bool{}
	for _, s := range sources {
		pending[s.name] = true
		go func() { files <- s.file(ctx, r) }() // nobody waits for it: it may be stuck on the very lock that the bug report is about
	}
	for len(pending) > 0 && (ctx.Err() == nil || len(files) > 0) {
		select {
		case f := <-files:
			delete(pending, f.GetName())
			if err := send(f); err != nil {
				return err
			}
		case <-ctx.Done():
		}
	}
	for name := range pending {
		if err := send(&droverv1.SupportFile{Name: name, Problem: "it was not ready in time"}); err != nil {
			return err
		}
	}
	return nil
}

func (s source) file(ctx context.Context, r *redactor) *droverv1.SupportFile {
	data, err := s.read(ctx)
	data = s.redact(r, data) // before the cut, which could split a secret
	if len(data) > MaxFile {
		data = lastLines(data, MaxFile)
		err = errors.Join(err, fmt.Errorf("only its last %s are included", units.Size(MaxFile)))
	}
	f := &droverv1.SupportFile{Name: s.name, Data: data}
	if err != nil {
		f.Problem = string(bytes.ToValidUTF8(r.text([]byte(err.Error())), []byte("?")))
	}
	return f
}

// lastLines returns the whole lines among the last n bytes of text.
func lastLines(text []byte, n int) []byte {
	if len(text) <= n {
		return text
	}
	_, rest, _ := bytes.Cut(text[len(text)-n-1:], []byte("\n"))
	return rest
}
