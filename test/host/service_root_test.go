//go:build root

package host

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// The agent panics while a pod is frozen. The lab restarts it by the rule of the systemd unit, and the pod goes on.
func TestPanickedAgentIsRestarted(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	before, err := m.Agent(t.Context(), "ams")
	require.NoError(t, err)
	point := filepath.Join(m.DrillDir("ams"), "source.dumped")
	for _, file := range []string{point, point + ".panic"} {
		require.NoError(t, os.WriteFile(file, nil, 0o600))
	}
	t.Cleanup(func() { assert.NoError(t, errors.Join(os.Remove(point), os.Remove(point+".hit"))) })
	_, err = m.migrate(t.Context(), t, "ams", "redis", "fra")
	require.Error(t, err)

	eventually(t, "the agent has ended", func() error {
		now, err := m.Agent(t.Context(), "ams")
		if err == nil && now.Ended == before.Ended {
			return errors.New("it still runs")
		}
		return err
	})
	after, err := m.Agent(t.Context(), "ams")
	require.NoError(t, err)
	require.Equal(t, "killed by SIGABRT", after.LastExit)
	require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
	m.requireCounting(t, counter)
	m.requireUnharmed(t, counter)
}

// The test plays systemd: it receives the agent's notifications, and sends SIGABRT as the watchdog does.
func TestAgentUnderWatchdog(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.StopAgent(t.Context(), "nyc"))
	path, err := m.Path("nyc", "/run/notify")
	require.NoError(t, err)
	systemd, err := net.ListenPacket("unixgram", path)
	require.NoError(t, err)
	defer os.Remove(path)
	defer systemd.Close()

	agent := m.Exec(t.Context(), "nyc", "sh", "-c", `ulimit -c "$(ulimit -H -c)"; mkdir /run/cores; cd /run/cores
		NOTIFY_SOCKET=/run/notify WATCHDOG_USEC=1200000 drover agent 2>/dev/null &
		echo $! > /run/agent.pid; wait $!; echo $?; rm /run/agent.pid; cd /; rmdir /run/cores || echo core file`)
	ended := make(chan string, 1)
	go func() {
		out, _ := agent.Output()
		ended <- string(out)
	}()
	require.NoError(t, systemd.SetReadDeadline(time.Now().Add(patience)))
	for count := map[string]int{}; count["READY=1"] == 0 || count["WATCHDOG=1"] < 2; {
		message := make([]byte, 64)
		n, _, err := systemd.ReadFrom(message)
		require.NoError(t, err)
		count[string(message[:n])]++
	}
	m.inSite(t, "nyc", `kill -ABRT "$(cat /run/agent.pid)"`)
	require.Equal(t, fmt.Sprintln(128+int(unix.SIGABRT)), <-ended)
}
