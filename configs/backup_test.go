package configs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnIncompleteBackupScheduleIsRefused(t *testing.T) {
	classic, hybrid := "age1"+strings.Repeat("q", 58), "age1pq1"+strings.Repeat("q", 1952)
	for schedule, want := range map[string]string{
		"{dir: /b, recipients: [" + classic + ", " + hybrid + "]}": "only one of entries 1 and 2 is post-quantum",
		"{dir: /b, recipients: [" + hybrid[:900] + "]}":            "entry 1 is not a public key",

		"{dir: /b}":                    "backup.recipients",
		"{dir: /b, recipients: [ssh]}": "entry 1 is not a public key",
		"{dir: b}":                     "backup.dir",
		"{dir: /b, every: 1s}":         "backup.every",
		"{dir: /b, keep: 0}":           "backup.keep",
	} {
		_, err := Parse("agent.yaml", []byte("node: ams\naddress: 192.0.2.1:7400\nservers: [ams]\nbackup: "+schedule))
		require.ErrorContains(t, err, want, schedule)
	}
}
