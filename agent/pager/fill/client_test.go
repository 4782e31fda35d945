package fill

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestContainersAreWrittenAsFlags(t *testing.T) {
	c := Container{Name: "app", Work: "/run/drover/a=b"}
	got, err := ParseContainer(c.String())
	require.NoError(t, err)
	require.Equal(t, c, got)
	for _, wrong := range []string{"", "app", "app=", "=/run"} {
		_, err := ParseContainer(wrong)
		require.Error(t, err, wrong)
	}
}

func TestTellsWhatHasBecomeOfAPager(t *testing.T) {
	dir := t.TempDir()
	_, err := Open(t.Context(), dir)
	require.ErrorIs(t, err, ErrNone)
	p := &Pager{dir: dir} // that was cancelled
	require.ErrorIs(t, p.Wait(t.Context()), ErrNone)
	require.ErrorIs(t, p.Faults(t.Context(), nil), ErrNone)
	require.NoError(t, p.Cancel(t.Context()))

	// Nothing listens on the socket, as if the pager and its watchdog were dead.
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	require.NoError(t, unix.Bind(fd, &unix.SockaddrUnix{Name: filepath.Join(dir, socketName)}))
	require.NoError(t, unix.Close(fd))
	_, err = Open(t.Context(), dir)
	require.ErrorIs(t, err, ErrLost)
	require.ErrorIs(t, p.Wait(t.Context()), ErrLost)
	require.ErrorIs(t, p.Begin(t.Context()), ErrLost)
	require.ErrorIs(t, p.Faults(t.Context(), nil), ErrLost)
	require.NoError(t, p.Cancel(t.Context()))

	require.NoError(t, os.WriteFile(filepath.Join(dir, endName), nil, 0o600))
	p, err = Open(t.Context(), dir)
	require.NoError(t, err)
	require.NoError(t, p.Wait(t.Context()))
	require.NoError(t, p.Begin(t.Context()))
	require.NoError(t, p.Arrived(t.Context()))
	require.NoError(t, p.Faults(t.Context(), nil))
	g, err := p.Progress(t.Context())
	require.NoError(t, err)
	require.Equal(t, Progress{Done: true}, g)
}
