package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMistypedCommandsGetSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":                 "drover status",
		"migrat redis --to fra":  "drover migrate or drover migration",
		"pod lz":                 "drover pod ls",
		"pod describx redis":     "drover pod describe",
		"pods loggs redis -f":    "drover pods logs",
		"mesh token craete":      "drover mesh token create",
		"get nodse":              "drover get node",
		"get nodee/ams":          "drover get node",
		"agent rest":             "drover agent reset",
		"lab wan hael ams fra":   "drover lab wan heal",
		"drain fra --parallel 2": "drover node drain or drover site drain",
		"run -f pod.yaml":        "drover drill run or drover pod run",
	} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitUsage, code, line)
		assert.Contains(t, c.stderr.String(), "drover: unknown command", line)
		assert.Contains(t, c.stderr.String(), "\n  did you mean "+want+"?\n", line)
	}
}

func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"xylophone":        "drover: unknown command \"xylophone\" for \"drover\"\n  see drover --help\n",
		"migrate --to fra": "drover: an argument is missing\n  usage: drover migrate POD --to SITE|NODE [flags]\n  see drover migrate --help\n",
		"pod get a b":      "drover: unexpected argument \"b\"\n  usage: drover pod get POD [flags]\n  see drover pod get --help\n",
		"lab wan ams":      "drover: give two sites, or none to show all links\n  usage: drover lab wan [SITE-A SITE-B] [flags]\n  see drover lab wan --help\n",
	} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitUsage, code, line)
		assert.Equal(t, want, c.stderr.String())
	}
}

func TestMistypedFlagGetsASuggestion(t *testing.T) {
	c, code := drover(t, "/no/such/socket", strings.Fields("migrate redis --too fra"))
	assert.Equal(t, exitUsage, code)
	assert.Contains(t, c.stderr.String(), "unknown flag: --too\n  did you mean --to?\n")
}

func TestHelpForAnUnknownCommandFails(t *testing.T) {
	for _, line := range []string{"xylophone --help", "pod xylophone -h", "help xylophone", "help pod xylophone"} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitUsage, code, line)
		assert.Contains(t, c.stderr.String(), `unknown command "xylophone"`, line)
		assert.Empty(t, c.stdout.String(), line)
	}
	for _, line := range []string{"--help", "--help pod", "help", "help pod ls", "pods ls -h", "pod list -h", "pod delete redis -h", "lab wan ams fra -h"} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitOK, code, line)
		assert.Contains(t, c.stdout.String(), "Usage:", line)
	}
}

func TestKubectlCommandsThatDroverLacksNameItsWay(t *testing.T) {
	for line, want := range map[string]string{
		"restart deployment/web": "drover rollout restart", "set image deployment/web main=web:2": "drover apply -f", "create -f web.yaml": "drover apply -f",
		"get rs": "rollout history", "delete ingress/web": "https.md", "get all --template x": "-o jsonpath",
	} {
		c, code := drover(t, "/no/such/socket", strings.Fields(line))
		assert.Equal(t, exitUsage, code, line)
		assert.Contains(t, c.stderr.String(), want, line)
		assert.NotContains(t, c.stderr.String(), "drover lab", line)
	}
}
