//go:build root

package host

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/tutorial"
	"github.com/drover-mesh/drover/test/lab"
)

func TestGettingStarted(t *testing.T) {
	t.Parallel()
	followTutorial(t, "getting-started.md", "tour", tourName)
}

func TestTheExampleAsItsPageShows(t *testing.T) {
	t.Parallel()
	examples, err := filepath.Abs("../../configs/examples")
	require.NoError(t, err)
	followTutorial(t, "example.md", "shop", exampleName, "/usr/share/doc/drover/examples", examples)
}

// followTutorial gives the page's lab another name, so that the test leaves a reader's own lab alone.
func followTutorial(t *testing.T, page, pageLab, testLab string, swap ...string) {
	t.Cleanup(func() { require.NoError(t, lab.Down(context.Background(), testLab)) })
	tutorial.Tutorial{
		Page: "../../docs/start/" + page, Dir: t.TempDir(), Path: filepath.Dir(executable), Swap: append(swap, "--name "+pageLab, "--name "+testLab),
	}.Run(t)
}
