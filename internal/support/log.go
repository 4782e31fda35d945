package support

import (
	"bufio"
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/agent/criu"
)

const (
	// How much of the agent's log is kept, and how much of the lines from CRIU. Each takes up to a quarter more memory.
	logSize, criuSize = 512 << 10, 64 << 10
	// maxCRIULines limits what is taken from one CRIU log. CRIU reports the cause first.
	maxCRIULines = 40
	criuMessage  = "CRIU reported a problem"
)

// Log keeps the agent's latest log lines in memory, wherever its log goes.
type Log struct{ all, criu ring }

// NewLog returns an empty Log.
func NewLog() *Log { return &Log{all: ring{size: logSize}, criu: ring{size: criuSize}} }

// Write adds one line. Lines from CRIU are also kept apart, so that they outlast the others.
func (l *Log) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(criuMessage)) {
		_, _ = l.criu.Write(line)
	}
	return l.all.Write(line)
}

// ring keeps the last size bytes that are written to it.
type ring struct {
	size int
	mu   sync.Mutex
	data []byte
}

func (r *ring) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.data = append(r.data, p...); len(r.data) > r.size+r.size/4 {
		r.data = r.data[:copy(r.data, r.data[len(r.data)-r.size-1:])] // one more byte tells lines whether the first line is whole
	}
	return len(p), nil
}

func (r *ring) lines() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(lastLines(r.data, r.size))
}

// LogCRIU copies the errors and warnings of a move's failed dumps and restores to the agent's log. Call it before the move's
// directory is removed.
func LogCRIU(log *slog.Logger, move, dir string) {
	for _, file := range criuLogFiles(dir) {
		if criu.DecisiveError(file) == "" {
			continue
		}
		for _, line := range criuProblems(file) {
			log.Info(criuMessage, "move", move, "file", strings.TrimPrefix(file, dir+"/"), "line", line)
		}
	}
}

// criuLogs returns what LogCRIU has logged, and the same from the moves whose directories still exist.
func (h Host) criuLogs(recent *Log) (text []byte) {
	if recent != nil {
		text = recent.criu.lines()
	}
	for _, file := range criuLogFiles(filepath.Join(h.Config.RunDir, "moves", "*")) {
		for _, line := range criuProblems(file) {
			text = fmt.Appendf(text, "%s: %s\n", file, line)
		}
	}
	return text
}

func criuLogFiles(moveDir string) []string {
	dumps, _ := filepath.Glob(filepath.Join(moveDir, "dump", "*", "dump.log"))
	restores, _ := filepath.Glob(filepath.Join(moveDir, "restore", "*", "restore.log"))
	return append(dumps, restores...)
}

// criuProblem matches the format of errors and warnings in criu/include/log.h.
var criuProblem = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\([0-9.]+\)\s+)?(pie: )?(\d+: )?(Error|Warn ) \(`)
})

// criuProblems returns the errors and warnings in a CRIU log. Its other lines describe the pod: its registers, files and sockets.
func criuProblems(file string) (lines []string) {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	scanner := bufio.NewScanner(f)
	for warnings := 0; len(lines) < maxCRIULines && scanner.Scan(); {
		match := criuProblem().FindSubmatch(scanner.Bytes())
		if match == nil {
			continue
		}
		if string(match[4]) != "Error" {
			if warnings++; warnings > maxCRIULines/2 { // leave room for the errors
				continue
			}
		}
		lines = append(lines, scanner.Text())
	}
	return lines
}
