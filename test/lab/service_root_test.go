//go:build root

package lab

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/internal/testlab"
)

// A bare site is a host on which nobody has done anything yet.
func TestBareSites(t *testing.T) {
	noLeaks(t, testlab.Name("bare"))
	o := testOptions(testlab.Name("bare"))
	o.Bare, o.Sites = true, 5
	l := up(t, o)
	require.Len(t, l.Sites(), 5)
	require.True(t, l.Status(t.Context()).Bare)
	for _, site := range l.Sites() {
		require.Empty(t, inSite(t, l, site.Name, "find", "/etc/drover", "/var/lib/drover", "-mindepth", "1"))
		status, err := l.Agent(t.Context(), site.Name)
		require.NoError(t, err)
		require.Equal(t, AgentStatus{}, status)
	}
	requireReaches(t, l, "syd", "ams")
	inSite(t, l, "ams", "sh", "-c", "echo 1 > /etc/drover/agent.yaml")
	require.Empty(t, inSite(t, l, "fra", "ls", "-A", "/etc/drover"), "each has its own")

	require.NoError(t, l.StartAgent(t.Context(), "ams"))
	require.NoError(t, l.StartAgent(t.Context(), "ams"), "one that runs stays")
	status, err := l.SiteStatus(t.Context(), "ams")
	require.NoError(t, err)
	require.NotZero(t, status.AgentPID)
	require.Zero(t, status.Restarts)
	require.NoError(t, l.StopAgent(t.Context(), "ams"))
	require.NoError(t, l.StopAgent(t.Context(), "ams"), "twice is harmless")
	stopped, err := l.Agent(t.Context(), "ams")
	require.NoError(t, err)
	require.Equal(t, AgentStatus{Ended: 1, LastExit: "killed by SIGTERM"}, stopped)
}

func TestAgentWithoutConfigurationIsNotStarted(t *testing.T) {
	noLeaks(t, testlab.Name("unconf"))
	o := testOptions(testlab.Name("unconf"))
	o.Bare, o.AgentCommand = true, nil
	l := up(t, o)
	err := l.StartAgent(t.Context(), "ams")
	require.ErrorContains(t, err, "the site has no /etc/drover/agent.yaml")
	var refusal *api.Error
	require.ErrorAs(t, err, &refusal)
	require.Contains(t, refusal.Cure, "drover mesh join")

	// What stands for drover here is no agent: see TestMain.
	inSite(t, l, "ams", "sh", "-c", "echo nonsense > /etc/drover/agent.yaml")
	require.ErrorContains(t, l.StartAgent(t.Context(), "ams"), "it exited at once (exit code 3); the end of its log:\nthis is no agent")
	status, err := l.Agent(t.Context(), "ams")
	require.NoError(t, err)
	require.False(t, status.Keep)
	require.ErrorContains(t, l.SignalAgent(t.Context(), "ams", unix.SIGKILL), "is not running")
	require.ErrorContains(t, l.StartAgent(t.Context(), "oslo"), `no site "oslo"`)
}

// An agent that ends when it is told to does so by its own way, and one that doesn't is killed.
func TestAgentIsStoppedGently(t *testing.T) {
	noLeaks(t, testlab.Name("stop"))
	o := testOptions(testlab.Name("stop"))
	o.AgentCommand = []string{"/bin/sh", "-c", "trap 'sleep 0.3; exit 4' TERM; [ $HOSTNAME = ams ] || trap '' TERM; echo ready > /run/ready; while :; do sleep 0.05; done"}
	l := up(t, o)
	for _, site := range []string{"ams", "fra"} {
		eventually(t, "the trap is set", func() bool { return l.Exec(t.Context(), site, "test", "-e", "/run/ready").Run() == nil })
	}
	require.NoError(t, l.StopAgent(t.Context(), "ams"))
	status, err := l.Agent(t.Context(), "ams")
	require.NoError(t, err)
	require.Equal(t, AgentStatus{Ended: 1, LastExit: "exit code 4"}, status)

	impatient, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err = l.StopAgent(impatient, "fra")
	require.ErrorContains(t, err, "did not exit on SIGTERM and was killed")
	eventually(t, "it is dead", func() bool {
		status, err := l.Agent(t.Context(), "fra")
		return err == nil && !status.Running && strings.Contains(status.LastExit, "SIGKILL")
	})
}

// As under the systemd unit, every end but exit code 2 leads to a restart.
func TestAgentWithInvalidConfigurationIsNotRestarted(t *testing.T) {
	noLeaks(t, testlab.Name("invalid"))
	o := testOptions(testlab.Name("invalid"))
	o.Bare, o.AgentCommand = true, []string{"/bin/sh", "-c", "[ -e /run/again ] && exit 2; : > /run/again; exit 1"}
	l := up(t, o)
	require.NoError(t, l.KeepAgent(t.Context(), "ams", true))
	eventually(t, "it was restarted once, and stays down", func() bool {
		status, err := l.Agent(t.Context(), "ams")
		return err == nil && status == AgentStatus{Restarts: 1, Ended: 2, LastExit: "exit code 2"}
	})
}
