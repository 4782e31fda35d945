package events

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// maxPending limits the bytes that wait for the disk. Further records are dropped.
	maxPending = 512 << 10
	// maxSources limits how many nodes' positions are remembered. A forgotten node sends its records again.
	maxSources = 2048
	// batchDelay is how long records are collected before they are written or sent.
	batchDelay = 100 * time.Millisecond
	// maxHold limits how long a frozen pod delays that. Without a quorum a pod can stay frozen for hours.
	maxHold = 5 * time.Second
	// retryDelay is the pause after a failed write.
	retryDelay = 5 * time.Second
)

var errBacklog = errors.New("too many records are waiting for the disk")

// Log is a node's log. It is safe for concurrent use.
type Log struct {
	node, path string
	log        *slog.Logger
	seed       maphash.Seed
	stop       func() // ends the writer and waits for it

	disk sync.Mutex // held during I/O, and taken before mu
	file *os.File   // nil until it could be created

	mu            sync.Mutex
	events, moves index
	created       time.Time
	position      uint64
	received      map[string]uint64 // the highest source position of each other node
	series        map[seriesKey]series
	written       int    // the length of the file
	pending       []byte // what follows it; bytes in it never change
	dropped       int
	problem       error
	changed       chan struct{} // closed and replaced when a record is added
	holds         int
	released      chan struct{} // closed when holds returns to 0
}

// Open opens the log in the file at path. It never fails, because pods matter more than their history: it skips what it can't
// read, and keeps in memory what it can't write.
func Open(path, node string, log *slog.Logger) *Log {
	l := &Log{
		node: node, path: path, log: log, seed: maphash.MakeSeed(), created: time.Now(),
		events: index{maxCount: maxEvents, maxBytes: maxEventBytes}, moves: index{maxCount: maxMoves, maxBytes: maxMoveBytes},
		received: map[string]uint64{}, series: map[seriesKey]series{}, changed: make(chan struct{}),
	}
	if err := l.load(); err != nil {
		log.Warn("part of the history is lost", "file", path, "err", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	writer := task.NewGroup(ctx)
	writer.Go(l.write)
	l.stop = func() { cancel(); writer.Wait() }
	return l
}

// Close writes the pending records and closes the file.
func (l *Log) Close() error {
	l.stop()
	err := l.Flush()
	l.disk.Lock()
	defer l.disk.Unlock()
	if l.file != nil {
		err = errors.Join(err, l.file.Close())
	}
	return err
}

// write flushes new records until ctx ends.
func (l *Log) write(ctx context.Context) {
	for l.Settle(ctx) {
		changed := l.Changed()
		if l.Flush() != nil {
			task.Sleep(ctx, retryDelay)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Flush writes the pending records. They then survive the agent, but maybe not a power loss: a sync would slow the journals of
// moves, and the servers have copies.
func (l *Log) Flush() error {
	l.disk.Lock()
	err := l.flush()
	l.disk.Unlock()

	l.mu.Lock()
	known, dropped := l.problem != nil, 0
	if l.problem = err; err == nil {
		dropped, l.dropped = l.dropped, 0
	}
	l.mu.Unlock()
	if err != nil && !known {
		l.log.Warn("could not write the history", "err", err)
		l.Emit(Event{Type: Warning, Reason: "HistoryNotWritten", Series: "disk", Message: "new events stay in memory for now: " + err.Error()})
	}
	if dropped > 0 {
		l.Emit(Event{Type: Warning, Reason: "EventsDropped", Message: fmt.Sprintf("%d events and moves were dropped because they could not be written in time", dropped)})
	}
	return err
}

// advance returns a new position. Positions follow the clock, so that none is used again after a crash has lost the pending
// records. The caller holds mu.
func (l *Log) advance() uint64 {
	l.position = max(l.position+1, uint64(time.Now().UnixNano()))
	return l.position
}

func (l *Log) addLocal(r *droverv1.HistoryRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.add(r) != nil {
		l.dropped++
	}
}

// add gives a record its position and queues it, unless it is known or too old. The caller holds mu.
func (l *Log) add(r *droverv1.HistoryRecord) error {
	r.Position = l.advance()
	frame, err := encode(r)
	if err != nil {
		return err
	}
	if len(l.pending)+len(frame) > maxPending {
		return errBacklog
	}
	if l.insert(r, l.written+len(l.pending), len(frame)) {
		l.pending = append(l.pending, frame...)
		close(l.changed)
		l.changed = make(chan struct{})
	}
	return nil
}

// Receive adds records that [Log.Own] returned on another node, and takes ownership of them. It skips those that valid rejects.
// If this log has less of that node than after, it adds none. It returns the position up to which it now has that node's records.
func (l *Log) Receive(source string, after uint64, records []*droverv1.HistoryRecord, valid func(*droverv1.HistoryRecord) bool) uint64 {
	l.mu.Lock()
	have := l.received[source]
	l.mu.Unlock()
	if have < after {
		return have
	}
	for _, r := range records {
		r.Source, r.SourcePosition = source, r.GetPosition()
		ok := r.GetBody() != nil && valid(r)
		l.mu.Lock() // for one record at a time, because a move may be waiting for it
		full := ok && errors.Is(l.add(r), errBacklog)
		if !full {
			have = l.noteReceived(r)
		}
		l.mu.Unlock()
		if full {
			break
		}
	}
	return have
}

// noteReceived advances the position of a record's source, and returns it. The caller holds mu.
func (l *Log) noteReceived(r *droverv1.HistoryRecord) uint64 {
	have, known := l.received[r.GetSource()]
	if !known && len(l.received) >= maxSources {
		oldest := slices.Min(slices.Collect(maps.Values(l.received)))
		maps.DeleteFunc(l.received, func(_ string, position uint64) bool { return position == oldest })
	}
	have = max(have, r.GetSourcePosition())
	l.received[r.GetSource()] = have
	return have
}

// Changed returns a channel that is closed when the next record is added.
func (l *Log) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Hold delays the writing and sending of records until release is called, so that they don't compete with a frozen pod's move.
// release may be called more than once.
func (l *Log) Hold() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holds++; l.holds == 1 {
		l.released = make(chan struct{})
	}
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.holds--; l.holds == 0 {
			close(l.released)
			l.released = nil
		}
	})
}

// Settle waits a moment for more records, and then for the end of all holds. Call it before any I/O that a new record causes. It
// returns false if ctx ends first.
func (l *Log) Settle(ctx context.Context) bool {
	task.Sleep(ctx, batchDelay)
	l.mu.Lock()
	released := l.released
	l.mu.Unlock()
	if released != nil {
		select {
		case <-released:
		case <-time.After(maxHold):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
