package pod

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
)

// LogOptions selects lines of a log.
type LogOptions struct {
	Follow     bool      // keep reading until the container exits
	Since      time.Time // only lines written after this time
	Tail       int       // only this many of the existing lines, from the end; 0 means all
	Timestamps bool      // prefix each line with the time it was written
	Previous   bool      // only the lines of the container's latest run that has ended; excludes Follow
}

// ErrNoPreviousRun means that a container has not restarted, or that its log was cut off since.
var ErrNoPreviousRun = errors.New("the log has no earlier run")

// restartMark is the line between two runs in a log. Older releases skip it, because it has too few fields.
const restartMark = "restart\n"

// markRestart ends the last run in a container's log, if it has one.
func (p containerPaths) markRestart() {
	if f, err := os.OpenFile(p.log(), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_, _ = f.WriteString(restartMark) // a full disk must not keep the container from starting
		f.Close()
	}
}

// Logs passes the lines of a container's stdout and stderr to put, in the order in which they were written. The log
// moves with the pod, so it includes lines from earlier nodes. put also receives the time of the last line. Cancelling
// ctx stops following and is not an error.
func (r *Runtime) Logs(ctx context.Context, uid, container string, o LogOptions, put func(lines []byte, last time.Time) error) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	p := r.container(uid, container)
	l := &logReader{path: p.log(), options: o, pending: map[string][]byte{}}
	defer l.close()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for first := true; ; first = false {
		status, err := r.containerStatus(s, container) // before the read, so that no final line is missed
		monitor, _ := readPid(p.conmonPid())
		ended := err != nil || status.Pid == 0 && !alive(monitor)
		if err := l.read(); err != nil {
			return fmt.Errorf("reading the log of container %s: %w", container, err)
		}
		last := !o.Follow || o.Previous || ended || ctx.Err() != nil
		if last {
			l.flush()
		}
		if o.Previous && !ended {
			if l.lines = l.previous; !l.restarted {
				return ErrNoPreviousRun
			}
		}
		if first {
			l.applyTail()
		}
		if err := l.put(put); err != nil || last {
			return err
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// LogFile returns the path of a container's log, which may not exist yet. Put the log from the previous node there
// before restoring the container; its monitor appends to it.
func (r *Runtime) LogFile(uid, container string) string { return r.container(uid, container).log() }

// logReader strips conmon's prefix from each line: the time, the stream, and whether the line is full (F) or partial
// (P). This is the CRI log format (node/kubelet-cri-logging.md in kubernetes/design-proposals-archive).
type logReader struct {
	path    string
	options LogOptions
	file    *os.File
	in      *bufio.Reader
	part    []byte // a log line that conmon is still writing

	// pending holds the start of an unfinished line for each stream. Lines of the other stream may come before its end.
	pending map[string][]byte
	lines   []logLine // read, but not yet passed on

	// With Previous, lines has only the latest run.
	previous  []logLine
	restarted bool
}

// logLine is a line as the container wrote it, including its newline if it has one.
type logLine struct {
	text    []byte
	written time.Time
}

// maxPending is how many bytes of an unfinished line are buffered.
const maxPending = 1 << 20

// read reads all complete lines, and follows a rotation of the log.
func (l *logReader) read() error {
	for {
		if l.file == nil {
			f, err := os.Open(l.path)
			if errors.Is(err, os.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			l.file, l.in, l.part = f, bufio.NewReader(f), nil
		}
		replaced := l.replaced()
		for {
			line, err := l.in.ReadSlice('\n')
			l.part = append(l.part[:min(len(l.part), maxPending)], line...) // conmon writes no longer line, but a peer may send one
			if errors.Is(err, bufio.ErrBufferFull) {
				continue
			}
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				return err
			}
			l.addLine(l.part)
			l.part = l.part[:0]
		}
		if !replaced {
			return nil
		}
		l.close()
	}
}

// addLine parses one line of the log.
func (l *logReader) addLine(line []byte) {
	if l.options.Previous && string(line) == restartMark {
		l.flush()
		l.previous, l.lines, l.restarted = l.lines, nil, true
	}
	fields := bytes.SplitN(line, []byte(" "), 4)
	if len(fields) < 4 {
		return
	}
	written, err := time.Parse(time.RFC3339Nano, string(fields[0]))
	if err != nil || !written.After(l.options.Since) {
		return
	}
	stream, content := string(fields[1]), fields[3]
	if string(fields[2]) == "P" {
		l.pending[stream] = append(l.pending[stream], bytes.TrimSuffix(content, []byte("\n"))...)
		if len(l.pending[stream]) < maxPending {
			return
		}
		content = nil
	}
	text := append(l.pending[stream], content...)
	if l.options.Timestamps {
		text = append(append([]byte{}, written.UTC().Format(time.RFC3339Nano)+" "...), text...)
	}
	l.lines = append(l.lines, logLine{bytes.Clone(text), written})
	delete(l.pending, stream)
	// Drop lines that are too old for Tail.
	if n := l.options.Tail; n > 0 && len(l.lines) > 2*n+1024 {
		l.lines = slices.Clone(l.lines[len(l.lines)-n:])
	}
}

// flush turns the unfinished lines into lines.
func (l *logReader) flush() {
	for stream, pending := range l.pending {
		l.lines = append(l.lines, logLine{text: pending})
		delete(l.pending, stream)
	}
}

// applyTail applies Tail, once, to the lines that existed when reading began.
func (l *logReader) applyTail() {
	if n := l.options.Tail; n > 0 && len(l.lines) > n {
		l.lines = l.lines[len(l.lines)-n:]
	}
	l.options.Tail = 0
}

// put passes on the lines that were read, in batches.
func (l *logReader) put(to func([]byte, time.Time) error) error {
	const batch = 64 << 10
	for len(l.lines) > 0 {
		var text []byte
		var last time.Time
		for len(l.lines) > 0 && len(text) < batch {
			text = append(text, l.lines[0].text...)
			if !l.lines[0].written.IsZero() {
				last = l.lines[0].written
			}
			l.lines = l.lines[1:]
		}
		if err := to(text, last); err != nil {
			return err
		}
	}
	return nil
}

// replaced reports whether the path now names a different file.
func (l *logReader) replaced() bool {
	here, err := l.file.Stat()
	if err != nil {
		return false
	}
	there, err := os.Stat(l.path)
	return err == nil && !os.SameFile(here, there)
}

func (l *logReader) close() {
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}
