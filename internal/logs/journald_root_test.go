//go:build root && observability

package logs

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/traceid"
)

// privateJournal starts a journald, runs $0 as systemd runs a service, and prints its warnings and errors. journald ends with the
// PID namespace.
const privateJournal = `set -e
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
mount -t proc proc /proc
mkdir -p /run/systemd/journald.conf.d
printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n' >/run/systemd/journald.conf.d/test.conf
if [ -e /etc/machine-id ]; then
	echo 0123456789abcdef0123456789abcdef >/run/machine-id
	mount --bind /run/machine-id /etc/machine-id
fi
await() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; return 1; }
/lib/systemd/systemd-journald >&2 &
await test -S /run/systemd/journal/stdout
systemd-cat -t agent sh -c 'JOURNAL_STREAM=$(stat -Lc %d:%i /proc/self/fd/2) exec "$0"' "$0"
complete() { journalctl -q -t agent -p err | grep -q .; }
await complete
journalctl -t agent -p warning -o json --all`

func TestJournaldFiltersByLevelAndKeepsTheJSON(t *testing.T) {
	require.FileExists(t, "/lib/systemd/systemd-journald", "this test needs systemd's programs")
	var said bytes.Buffer
	script := exec.CommandContext(t.Context(), "sh", "-c", privateJournal, os.Args[0])
	script.Env, script.Stderr = append(os.Environ(), childVariable+"=1"), &said
	script.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	out, err := script.Output()
	require.NoError(t, err, said.String())

	var got [][]any
	for line := range bytes.Lines(out) {
		var entry struct{ Priority, Message string }
		require.NoError(t, json.Unmarshal(line, &entry))
		record := decode(t, []byte(entry.Message+"\n"))
		got = append(got, []any{entry.Priority, record["msg"], record["trace_id"]})
	}
	require.Equal(t, [][]any{{"4", "warning", traceid.Hex("m-a")}, {"3", "error", traceid.Hex("m-a")}}, got)
}
