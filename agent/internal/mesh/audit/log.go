package audit

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// fileSize and oldFiles limit each of the log's three series to 20 MiB.
	fileSize = 4 << 20
	oldFiles = 4
	// maxField limits each text of an entry, in bytes.
	maxField = 512
)

// A Log writes entries as JSON lines. Changes, reads and refusals go to separate files that rotate separately, so a caller who
// may change nothing can't push out the record of changes. Its methods may be called concurrently.
type Log struct {
	fallback *slog.Logger
	// spills limits how many reads and refusals go to fallback.
	spills *rate.Limiter

	mu                       sync.Mutex
	changes, reads, refusals series
}

// Open returns the log in dir, which the first entry creates. Entries that can't be written go to fallback.
func Open(dir string, fallback *slog.Logger) *Log {
	named := func(name string) series { return series{path: filepath.Join(dir, name), limit: fileSize} }
	return &Log{
		fallback: fallback, spills: rate.NewLimiter(1, 100),
		changes: named("changes.jsonl"), reads: named("reads.jsonl"), refusals: named("refusals.jsonl"),
	}
}

// Record writes an entry. It does not wait for the disk. After an error the caller should continue: a full disk must not stop
// an admin from freeing space or revoking a credential.
func (l *Log) Record(e Entry) error {
	for _, text := range []*string{&e.Request, &e.Who, &e.For, &e.From, &e.Action, &e.Object, &e.Reason} {
		if len(*text) > maxField {
			*text = strings.ToValidUTF8((*text)[:maxField], "") + "..."
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e.Time = time.Now().UTC()
	line, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encoding an audit entry: %w", err)
	}
	to := &l.changes
	if e.Result == Denied {
		to = &l.refusals
	} else if e.ReadOnly {
		to = &l.reads
	}
	if err := to.append(append(line, '\n')); err != nil {
		if to == &l.changes || l.spills.Allow() {
			l.fallback.Error("writing the audit log", "err", err, "entry", string(line))
		}
		return fmt.Errorf("writing the audit log: %w", err)
	}
	return nil
}
