package logs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/traceid"
)

// decode returns the fields of the only line in text. It fails on a repeated key.
func decode(t *testing.T, text []byte) map[string]any {
	t.Helper()
	require.Equal(t, 1, bytes.Count(text, []byte("\n")))
	require.True(t, json.Valid(text), "%s", text)
	tokens := json.NewDecoder(bytes.NewReader(text))
	line := map[string]any{}
	for tokens.Token(); tokens.More(); {
		key, _ := tokens.Token()
		var value any
		require.NoError(t, tokens.Decode(&value))
		require.NotContains(t, line, key)
		line[key.(string)] = value
	}
	return line
}

func TestJSONHasUniqueKeys(t *testing.T) {
	type count int
	var out bytes.Buffer
	log := New(&out, slog.LevelInfo, true).With("part", "gossip")
	log.With("part", "other").Debug("hidden")
	log.Warn("two\nlines", "part", "memberlist", "level", 3, "took", 1500*time.Millisecond, "err", errors.Join(errors.New("a"), errors.New("b")),
		"n", count(2), "addr", netip.MustParseAddr("10.0.0.1"),
		"none", nil, slog.Group("link", "rate", 1.5))
	line := decode(t, out.Bytes())
	delete(line, "time")
	require.Equal(t, map[string]any{
		"level": "WARN", "msg": "two\nlines", "part": "memberlist", "attr_level": 3.0, "took": 1.5e9, "err": "a\nb",
		"n": 2.0, "addr": "10.0.0.1", "none": nil, "link_rate": 1.5,
	}, line)

	out.Reset()
	log.WithGroup("raft").Info("grouped", "term", 7)
	line = decode(t, out.Bytes())
	require.Equal(t, "gossip", line["part"], "a record does not change its logger")
	require.Equal(t, 7.0, line["raft_term"])
}

// The first release logged with slog's own JSON handler.
func TestJSONValuesKeepTheirReleasedShapes(t *testing.T) {
	for _, value := range []any{
		[]string{"ams", "fra"}, []string(nil), []byte("raw"), map[string]int{"ams": 1}, &struct{ Pod string }{"web"},
		syscall.SIGKILL, syscall.ENOENT, (*os.PathError)(nil), json.RawMessage(`{"a":[1]}`), time.Second,
	} {
		var released, now bytes.Buffer
		slog.New(slog.NewJSONHandler(&released, nil)).Info("x", "value", value)
		New(&now, slog.LevelInfo, true).Info("x", "value", value)
		require.Equal(t, decode(t, released.Bytes())["value"], decode(t, now.Bytes())["value"], "%T", value)
	}
}

func TestLinesAboutAMoveNameItAndItsTrace(t *testing.T) {
	var out bytes.Buffer
	moveOf := func(pod string) string { return map[string]string{"web": "m-a.2", "uid-of-web": "m-a.2"}[pod] }
	ours, foreign := New(&out, slog.LevelInfo, true), slog.New(slog.NewJSONHandler(&out, nil))
	for _, log := range []*slog.Logger{WithMoves(ours, moveOf), WithMoves(foreign, moveOf)} {
		for _, c := range []struct {
			args        []any
			move, trace any
		}{
			{[]any{"move", "m-b"}, "m-b", traceid.Hex("m-b")},
			{[]any{"move", "m-b", "pod", "web"}, "m-b", traceid.Hex("m-b")},
			{[]any{"pod", "web"}, "m-a.2", traceid.Hex("m-a")},
			{[]any{"uid", "uid-of-web"}, "m-a.2", traceid.Hex("m-a")},
			{[]any{"pod", "default/web", "uid", "uid-of-web"}, "m-a.2", traceid.Hex("m-a")},
			{[]any{"pod", "db"}, nil, nil},
			{[]any{"move", "capture-1"}, "capture-1", nil},
		} {
			for _, write := range []func(){func() { log.Info("x", c.args...) }, func() { log.With(c.args...).Info("x") }} {
				out.Reset()
				write()
				line := decode(t, out.Bytes())
				require.Equal(t, []any{c.move, c.trace}, []any{line["move"], line["trace_id"]}, "%v", c.args)
			}
		}
	}
}

func TestLongValuesAreCut(t *testing.T) {
	var out bytes.Buffer
	New(&out, slog.LevelInfo, true).Info("x", "err", errors.New("a"+strings.Repeat("é", 1<<20)))
	require.Equal(t, "a"+strings.Repeat("é", maxValue/2-1)+"…", decode(t, out.Bytes())["err"])

	out.Reset()
	New(&out, slog.LevelInfo, true).Info("x", "list", []string{strings.Repeat("a", 1<<20)})
	require.Equal(t, "["+strings.Repeat("a", maxValue-1)+"…", decode(t, out.Bytes())["list"])
}

func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	stream, err := os.Create(filepath.Join(t.TempDir(), "stream"))
	require.NoError(t, err)
	defer stream.Close()
	var stat syscall.Stat_t
	require.NoError(t, syscall.Fstat(int(stream.Fd()), &stat))
	for _, inode := range []uint64{stat.Ino + 1, stat.Ino} { // a child of a service inherits the variable, but may write elsewhere
		child := exec.CommandContext(t.Context(), os.Args[0])
		child.Env, child.Stderr = []string{childVariable + "=1", fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, inode)}, stream
		require.NoError(t, child.Run())
	}
	text, err := os.ReadFile(stream.Name())
	require.NoError(t, err)
	var prefixes []string
	for line := range strings.Lines(string(text)) {
		prefix, _, _ := strings.Cut(line, "{")
		prefixes = append(prefixes, prefix)
	}
	require.Equal(t, []string{"", "", "", "", "<7>", "<6>", "<4>", "<3>"}, prefixes)
}

// childVariable makes the test program log a line of each level to its standard error, and exit.
const childVariable = "DROVER_TEST_LOG"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		os.Exit(m.Run())
	}
	log := New(os.Stderr, slog.LevelDebug, true).With("move", "m-a")
	log.Debug("debug")
	log.Info("info")
	log.Warn("warning", "err", errors.New("two\nlines"))
	log.Error("error", "err", errors.New(strings.Repeat("\x00", 1<<20)))
}
