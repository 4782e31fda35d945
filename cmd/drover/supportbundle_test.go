package main

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/apitest"
)

// bundleArgs returns the arguments for a bundle in an empty directory. No program can be found, so nothing of this host is read.
func bundleArgs(t *testing.T) (file string, args []string) {
	t.Helper()
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	config := filepath.Join(t.TempDir(), "agent.yaml")
	text := "node: ams\naddress: 10.77.1.1:7400\nservers: [ams]\nstateDir: " + t.TempDir() + "\nrunDir: /run/absent\n"
	require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
	file = filepath.Join(t.TempDir(), "bundle.tar.gz")
	return file, []string{"support-bundle", "--config", config, "-f", file}
}

func TestSupportBundleOfAnOldAgentIsPrivateAndNotOverwritten(t *testing.T) {
	socket := apitest.Serve(t, fake(), nil)
	file, args := bundleArgs(t)
	_, code := drover(t, socket, append(args, "--node", "sin"))
	require.Equal(t, 3, code)
	require.NoFileExists(t, file)

	c, code := drover(t, socket, append(args, "--all-nodes"))
	require.Zero(t, code, c.stderr.String())
	for _, want := range []string{"nodes/ams/: config.yaml", "is too old to collect a support bundle", "nodes/nyc/: the node's state is dead"} {
		require.Contains(t, c.stdout.String(), want)
	}
	written, err := os.Stat(file)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), written.Mode())

	c, code = drover(t, socket, args)
	require.NotZero(t, code)
	require.Contains(t, c.stderr.String(), "already exists")
	after, err := os.Stat(file)
	require.NoError(t, err)
	require.Equal(t, written.ModTime(), after.ModTime())
}

func TestInterruptedSupportBundleLeavesNoFile(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "agent.sock")
	hung, err := net.Listen("unix", socket)
	require.NoError(t, err)
	defer hung.Close()
	accepted := make(chan net.Conn, 1)
	go func() {
		if conn, err := hung.Accept(); err == nil {
			accepted <- conn
			_ = syscall.Kill(os.Getpid(), syscall.SIGINT) // the command catches it by now
		}
	}()
	file, args := bundleArgs(t)
	_, code := drover(t, socket, args)
	require.Equal(t, 130, code)
	require.NoFileExists(t, file)
	require.NoError(t, (<-accepted).Close())
}
