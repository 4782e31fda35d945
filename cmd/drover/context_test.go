package main

import (
	"bytes"
	"crypto/ed25519"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/credential"
	"github.com/drover-mesh/drover/transport"
)

// serveContext serves a fake agent to users, and writes a credential for it. The file's first server is wrong.
func serveContext(t *testing.T, file string, revoked *atomic.Bool) {
	dir, log := filepath.Join(t.TempDir(), "identity"), slog.New(slog.DiscardHandler)
	require.NoError(t, transport.Found(dir, "test", "ams"))
	id, err := transport.LoadIdentity(dir)
	require.NoError(t, err)
	tr, err := transport.Listen(transport.Config{Addr: netip.MustParseAddrPort("127.0.0.1:0"), Identity: id, Log: log})
	require.NoError(t, err)
	t.Cleanup(func() { _ = tr.Close() })
	handler := api.NewHandler(fake(), api.HandlerConfig{Node: "ams", Log: log})
	tr.HandleUsers(func(u *transport.UserSession) {
		if revoked.Load() {
			u.Deny("it was revoked")
		}
		_ = api.Serve(t.Context(), u, handler, log)
	})
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	require.NoError(t, err)
	data, err := credential.Encode(&droverv1.CreateUserResponse{
		Authorities: string(ca),
		Servers:     []*droverv1.UserServer{{Name: "fra", Address: tr.Addr().String()}, {Name: "ams", Address: tr.Addr().String()}},
	}, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, data, 0o600))
}

func TestContext(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_CONFIG_HOME", dir)
	t.Setenv("DROVER_SOCKET", "none.sock")
	const file = "drover/contexts/prod.yaml"
	var revoked atomic.Bool
	serveContext(t, file, &revoked)
	expect := func(line string, code int, text string) {
		t.Helper()
		var out bytes.Buffer
		got := (&cli{out: &out, err: &out, now: time.Now}).run(t.Context(), strings.Fields(line))
		require.Contains(t, out.String(), text, line)
		require.Equal(t, code, got, line)
	}
	expect("--context "+file+" pod ls", 0, "redis")
	expect("pods --context prod", 0, "redis")
	expect("__complete --context prod pod get r", 0, "redis")
	expect("--context test pod ls", 2, "contexts/test.yaml")
	expect("--context= pod ls", 2, "--context is empty")
	expect("--context prod --socket none.sock pod ls", 2, "exclude each other")

	t.Setenv("DROVER_CONTEXT", "prod")
	expect("pod ls", 0, "redis")
	expect("--socket none.sock pod ls", 4, "no agent listens")
	expect("mesh leave --config none.yaml", 2, "acts on the host")
	expect("user create ann --namespace=", 2, "is empty")
	expect("user create ann -f "+file, 2, "exists")

	revoked.Store(true)
	expect("pod ls", 6, "it was revoked")
	require.NoError(t, os.Chmod(file, 0o644))
	expect("pod ls", 2, "chmod 600")
}
