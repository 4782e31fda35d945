package support

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// agents answers for each node; "" is the local one.
type agents map[string]collectFunc

func (a agents) CollectSupport(ctx context.Context, req *droverv1.CollectRequest, send func(*droverv1.SupportFile) error) error {
	return a[req.GetNode()](ctx, send)
}

func from(sources ...source) collectFunc {
	return func(ctx context.Context, send func(*droverv1.SupportFile) error) error {
		return collect(ctx, sources, new(secrets).redactor(), send)
	}
}

func fixed(name, text string) source {
	return source{name, func(context.Context) ([]byte, error) { return []byte(text), nil }, func(_ *redactor, data []byte) []byte { return data }}
}

func TestBundleNamesWhatHangsOrFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unlock := make(chan struct{})
		defer close(unlock)
		stuck := source{"stuck.txt", func(context.Context) ([]byte, error) { <-unlock; return nil, nil }, (*redactor).text}
		broken := source{"broken.txt", func(context.Context) ([]byte, error) { return nil, errors.New("GET http://a:b@c: EOF") }, (*redactor).text}
		hangs := func(ctx context.Context, _ func(*droverv1.SupportFile) error) error { <-ctx.Done(); return ctx.Err() }
		_, index, err := Build(t.Context(), "bundle", Request{
			Agent: agents{
				"":    hangs,
				"fra": from(stuck, broken, fixed("long.log", strings.Repeat("1234567\n", MaxFile/8+1))),
				"nyc": from(fixed("../escape", "x")),
			},
			Local: "ams", Fallback: from(fixed("routes.txt", "none")), Timeout: time.Minute,
			Others: []api.Node{{Name: "fra"}, {Name: "nyc"}, {Name: "sin", State: api.NodeDead}},
		})
		require.NoError(t, err)
		require.Equal(t, []File{{"nodes/ams/routes.txt", 4}, {"nodes/fra/long.log", MaxFile}}, index.Files)
		require.Equal(t, []Problem{
			{"mesh/", "the agent did not answer within 1m0s"},
			{"nodes/ams/", "the agent did not answer within 1m0s"},
			{"nodes/fra/broken.txt", "GET http://[redacted]@c: EOF"},
			{"nodes/fra/long.log", "only its last 3.0 MiB are included"},
			{"nodes/fra/stuck.txt", "it was not ready in time"},
			{"nodes/nyc/", `the agent sent too many files, or the invalid name "../escape"`},
			{"nodes/sin/", "the node's state is dead"},
		}, index.Problems)
	})
}

func TestFullBundleLeavesFilesOut(t *testing.T) {
	b := &bundle{room: 3}
	require.NoError(t, b.add("a.log", &droverv1.SupportFile{Data: []byte("four")}))
	require.Empty(t, b.index.Files)
	require.Equal(t, []Problem{{"a.log", "the bundle has reached its limit of 128 MiB"}}, b.index.Problems)
}

func TestCRIUErrorsOutlastTheRestOfTheLog(t *testing.T) {
	dir := t.TempDir()
	for file, text := range map[string]string{
		"dump/main/dump.log":       "Warn  (criu/a.c:1): the dump has succeeded\n",
		"restore/main/restore.log": "(00.1)      1: Restoring register 0x1234\n(00.2)      1: Error (criu/b.c:2): Can't open file\n",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	recent := NewLog()
	LogCRIU(slog.New(slog.NewTextHandler(recent, nil)), "m1", dir)
	const lines = logSize / 4
	for i := range lines {
		fmt.Fprintf(recent, "%015d\n", i)
	}
	all := recent.all.lines()
	require.Len(t, all, logSize)
	require.True(t, bytes.HasSuffix(all, fmt.Appendf(nil, "%015d\n", lines-1)))
	require.Less(t, cap(recent.all.data), 2*logSize)
	kept := string(Host{}.criuLogs(recent))
	require.Equal(t, 1, strings.Count(kept, "\n"), kept)
	require.Contains(t, kept, `move=m1 file=restore/main/restore.log line="(00.2)      1: Error (criu/b.c:2): Can't open file"`)
}
