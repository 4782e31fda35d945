package structure

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each module costs download size on thin links, and memory in every agent and helper process.
func TestDroverLinksOnlyTheListedModules(t *testing.T) {
	const list = "cmd/drover/modules.txt"
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", module+"/cmd/drover")
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "CGO_ENABLED=0", "GOARCH=amd64"), t.Output()
	out, err := cmd.Output()
	require.NoError(t, err)
	linked := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	require.Equal(t, strings.Fields(string(repository(t).read(list))), linked, "if the change is worth its size, edit "+list)
	require.NotContains(t, string(out), "go-redis", "it adds 9 MiB; use test/internal/resp")
}
