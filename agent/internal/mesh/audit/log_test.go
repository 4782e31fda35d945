package audit

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func entries(t *testing.T, path string) (all []Entry) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range bytes.Lines(data) {
		var e Entry
		require.NoError(t, json.Unmarshal(line, &e))
		all = append(all, e)
	}
	return all
}

func TestAFloodRotatesOnlyItsOwnFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "audit")
	l := Open(dir, slog.New(slog.DiscardHandler))
	l.changes.limit, l.reads.limit, l.refusals.limit = 1000, 1000, 1000
	require.NoError(t, l.Record(Entry{Who: "user:ann", Result: Started}))
	for i := range 200 {
		require.NoError(t, l.Record(Entry{Request: strconv.Itoa(i), Result: Denied}))
		require.NoError(t, l.Record(Entry{Result: OK, ReadOnly: true}))
	}
	require.Equal(t, "user:ann", entries(t, l.changes.path)[0].Who)

	var kept []Entry
	for age := oldFiles; age >= 0; age-- {
		kept = append(kept, entries(t, l.refusals.name(age))...)
	}
	for i, e := range kept {
		require.Equal(t, strconv.Itoa(200-len(kept)+i), e.Request, "the newest, without gaps")
	}
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 1+2*(1+oldFiles))
	for _, f := range files {
		info, err := f.Info()
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode())
		require.LessOrEqual(t, info.Size(), int64(1000))
	}
}

func TestAnEntryIsOneShortLineEvenAfterATornOne(t *testing.T) {
	l := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	require.NoError(t, os.WriteFile(l.changes.path, []byte(`{"who":"earlier"}`), 0o600))
	require.NoError(t, l.Record(Entry{Object: "pod a\n{}", Reason: strings.Repeat("€", 1000)}))
	got := entries(t, l.changes.path)
	require.Len(t, got, 2)
	require.Equal(t, "pod a\n{}", got[1].Object)
	require.Equal(t, strings.Repeat("€", maxField/3)+"...", got[1].Reason)
	require.NotZero(t, got[1].Time)
}

func TestAnUnwritableEntryGoesToTheAgentsLog(t *testing.T) {
	var fallback bytes.Buffer
	l := Open(t.TempDir(), slog.New(slog.NewTextHandler(&fallback, nil)))
	require.NoError(t, os.Mkdir(l.changes.path, 0o700))
	require.Error(t, l.Record(Entry{Who: "user:ann"}))
	require.Contains(t, fallback.String(), "user:ann")

	require.NoError(t, os.Remove(l.changes.path))
	require.NoError(t, l.Record(Entry{Who: "user:bob"}))
	require.Len(t, entries(t, l.changes.path), 1)
}
