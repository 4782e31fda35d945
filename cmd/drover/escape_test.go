package main

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

func TestOnlyLogsPrintControlCharacters(t *testing.T) {
	const red = "\x1b[31m"
	b := fake()
	b.Pods[1].Manifest = []byte(`{"metadata": {"annotations": {"note": "a\nNode: forged"}}, "spec": {"containers": [{"name": "\u001b[31m"}]}}`)
	b.OnLogs = func(_ context.Context, _ api.LogOptions, w api.LogWriter) error {
		return w.Lines([]byte(red+"\n"), apitest.Created)
	}
	socket := apitest.Serve(t, b, nil)
	c, _ := drover(t, socket, strings.Fields("pod describe redis"))
	require.Contains(t, c.stdout.String(), `Container \u001b[31m:`)
	require.Contains(t, c.stdout.String(), "  Node: forged")
	c, _ = drover(t, socket, strings.Fields("pod logs redis"))
	require.Contains(t, c.stdout.String(), red)
}

func TestExplainNamesNoOutageForAManifest(t *testing.T) {
	var out strings.Builder
	require.NoError(t, explain(&out, api.Explanation{Pod: "web", Target: "ams", Lost: "it waits for "}))
	require.Regexp(t, "^web would be started on ams.\n\nNODE", out.String())
}
