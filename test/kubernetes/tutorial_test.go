//go:build kubernetes

package kubernetes

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/internal/tutorial"
	"github.com/drover-mesh/drover/test/lab"
)

// TestTutorial makes its own lab, under another name than a reader's.
func TestTutorial(t *testing.T) {
	clone, err := filepath.Abs("../..")
	require.NoError(t, err)
	name := testlab.Name("tutor")
	t.Cleanup(func() { require.NoError(t, lab.Down(context.Background(), name)) })
	tutorial.Tutorial{
		Page: "../../docs/kubernetes/tutorial.md", Dir: clone, Path: filepath.Join(clone, "bin"), Swap: []string{"--name clusters", "--name " + name},
	}.Run(t)
}
