package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDrillRunChecksItsInputBeforeAskingTheAgent(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"-", `:2`, exitUsage},
		{"no-such-drill", "drover drill ls", exitUsage},
		{"link-cut --junit " + dir + "/missing/r.xml", "no such file or directory", exitUsage},
		{"link-cut --html " + dir, "is a directory", exitUsage},
		{"link-cut --html r --junit ./r", "the same file", exitUsage},
		{"link-cut --html " + dir + "/r.html", "no agent listens there", exitUnavailable},
	} {
		got, code := drover(t, filepath.Join(dir, "agent.sock"), strings.Fields("drill run "+c.args),
			func(c *cli) { c.in = strings.NewReader("name: x\nsteps: [{wait: soon}]\n") })
		assert.Contains(t, got.stderr.String(), c.want)
		assert.Equal(t, c.code, code, c.args)
	}
	assert.NoFileExists(t, dir+"/r.html")
}
