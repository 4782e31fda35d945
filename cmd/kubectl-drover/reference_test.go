package main

import (
	"flag"
	"testing"

	"github.com/drover-mesh/drover/cmd/internal/reftest"
)

var updateReference = flag.Bool("update", false, "rewrite the command reference")

func TestCommandReferenceIsCurrent(t *testing.T) {
	root := (&cli{}).command()
	text := reftest.Item(root, nil)
	for _, cmd := range root.Commands() {
		text += reftest.Item(cmd, cmd.Aliases)
	}
	reftest.Check(t, reftest.Plugin, text, *updateReference)
}
