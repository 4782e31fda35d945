package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

func TestShortcutsMatchTheFullCommands(t *testing.T) {
	for full, shortcuts := range map[string][]string{
		"pod ls":                    {"pods", "pods ls", "pod list", "pod ps", "ps", "get pods", "get pods job redis", "get pod", "get po", "list pods"},
		"pod ls -o json":            {"pods -o json", "get pods -o json", "-o json get pods"},
		"pod get redis -o yaml":     {"get pod redis -o yaml", "get pods redis -o yaml", "get pod/redis -o yaml", "pods get redis -o yaml"},
		"pod describe redis":        {"describe pod redis", "describe po/redis"},
		"pod rm redis":              {"pod delete redis", "pods remove redis", "delete pod redis", "delete pod/redis", "rm pod redis"},
		"pod logs -f job":           {"logs -f job", "logs -f pod/job", "logs -f po job"},
		"pod ls -o name":            {"get pods -o name", "get pod job redis -o name", "get po/job po/redis -o name", "ps -o name"},
		"volume ls -o name":         {"get volumes -o name", "volumes -o name"},
		"migrate redis --to fra":    {"migrate pod/redis --to fra", "migrate pod redis --to fra"},
		"checkpoint create redis":   {"checkpoint create pod/redis", "checkpoint create pod redis"},
		"node ls --show-labels":     {"nodes --show-labels", "node list --show-labels", "get nodes --show-labels", "get no --show-labels"},
		"node describe ams":         {"describe node ams", "describe no/ams"},
		"node describe ams -o json": {"get node ams -o json"},
		"image ls --node ams":       {"images --node ams", "get images --node ams"},
		"image inspect redis:7":     {"get image redis:7", "describe image/redis:7"},
		"image rm redis:7":          {"image delete redis:7", "delete image redis:7"},
		"volume ls":                 {"volumes", "get volumes"},
		"migration ls":              {"migrations", "get migrations"},
		"migration get m4":          {"get migration m4", "describe migration m4"},
		"checkpoint ls":             {"checkpoints", "get checkpoints"},
		"checkpoint rm noon":        {"delete checkpoint noon"},
		"mesh token ls -o wide":     {"mesh token list -o wide"},
	} {
		t.Run(full, func(t *testing.T) {
			run := func(line string) string {
				c, code := drover(t, apitest.Serve(t, fake(), nil), strings.Fields(line))
				require.Equal(t, exitOK, code, "%s: %s", line, &c.stderr)
				return c.stdout.String()
			}
			want := run(full)
			require.NotEmpty(t, want)
			for _, line := range shortcuts {
				assert.Equal(t, want, run(line), line)
			}
		})
	}
}

func TestExecShortcutPassesTheCommandAndItsExitCode(t *testing.T) {
	b := fake()
	b.OnExec = func(_ context.Context, e api.Exec) (int, error) {
		_, err := fmt.Fprint(e.Stdout, e.Pod, " ", e.Container, " ", e.Command)
		return 7, err
	}
	c, code := drover(t, apitest.Serve(t, b, nil), strings.Fields("exec redis -c main -- ls -l"))
	assert.Equal(t, 7, code, &c.stderr)
	assert.Equal(t, "redis main [ls -l]", c.stdout.String())
}

func TestShortcutsRejectBadArguments(t *testing.T) {
	for _, line := range []string{
		"delete pod", "delete pod/", "delete redis", "delete migration m4", "describe pod/", "get pod/a b", "get all a", "get rs", "get pods a -l x=y", "get po,svc -w",
		"delete pods --selector=", "delete pods a --all", "delete all", "delete po,no --all", "delete -f x --all", "status -o name",
		"get checkpoint/noon", "logs", "exec redis",
	} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitUsage, code, "%s: %s", line, &c.stderr)
	}
}

func TestShortcutsCompleteNames(t *testing.T) {
	socket := apitest.Serve(t, fake(), nil)
	for _, line := range []string{"get pod r", "delete pod r", "logs r", "exec r"} {
		assert.Equal(t, []string{"redis\tRunning on ams"}, completions(t, socket, strings.Fields(line)...), line)
	}
}
