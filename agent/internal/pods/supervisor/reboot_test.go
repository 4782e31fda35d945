package supervisor

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRestartPolicyAppliesAfterAReboot(t *testing.T) {
	for _, c := range []struct {
		policy, before string
		code           int
		after          string // ? has exited unobserved
	}{
		{"Always", "00RR", unobserved, "CCCC"},
		{"Always", "000F", unobserved, "CCCC"},
		{"OnFailure", "0RCC", unobserved, "CCCC"},
		{"OnFailure", "000R", unobserved, "CC0C"},
		{"OnFailure", "000R", 0, "0000"},
		{"Never", "CCCC", unobserved, "CCCC"},
		{"Never", "0RCC", unobserved, "0?CC"},
		{"Never", "00CC", unobserved, "00??"},
		{"Never", "00FR", unobserved, "00F?"},
	} {
		m, status := fourContainers(t, c.policy), at(strings.ReplaceAll(c.before, "R", "C"))
		for i, letter := range c.before {
			if letter != 'C' {
				status.Containers[i].Starts = 1
			}
		}
		after := []byte("CCCC")
		for i, record := range historyAfterReboot(m, endedByReboot(m, status, c.code, time.Now())).Containers {
			require.Equal(t, status.Containers[i].Starts, record.Starts, "the count of restarts continues")
			if record.Ended {
				after[i] = map[int]byte{0: '0', 3: 'F', unobserved: '?'}[record.ExitCode]
			}
		}
		require.Equal(t, c.after, string(after), "%s %s", c.policy, c.before)
	}
}
