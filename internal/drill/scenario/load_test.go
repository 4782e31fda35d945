package scenario

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCatalogueIsValidAndUsesEveryKindOfFault(t *testing.T) {
	assert.Subset(t, Names(), []string{"link-cut", "target-crash", "leader-crash", "disk-full", "site-loss"})
	unused := parameters()
	for _, name := range Names() {
		s, err := Builtin(name)
		require.NoError(t, err)
		assert.Equal(t, name, s.Name)
		assert.NotEmpty(t, s.Description, name)
		assert.False(t, s.Allows(QuorumLoss) || s.Allows(OtherPods), "%s must harm only its own pod", name)
		for step := range s.Unrolled() {
			for _, f := range step.Faults {
				delete(unused, f.Kind)
			}
		}
	}
	assert.Empty(t, slices.Collect(maps.Keys(unused)))
}

func TestLoad(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("disk-full", []byte("name: edited\nsteps: [wait: 1s]"), 0o600))
	for argument, want := range map[string]string{"link-cut": "link-cut", "./disk-full": "edited", "-": "piped"} {
		s, err := Load(argument, strings.NewReader("name: piped\nsteps: [wait: 1s]"))
		require.NoError(t, err)
		assert.Equal(t, want, s.Name)
	}
	for argument, want := range map[string]string{
		"disk-full": "write ./disk-full for the file",
		"linkcut":   `did you mean "link-cut"?`,
		"mine.yaml": "neither a file nor a built-in scenario",
		".":         "is a directory",
		"/dev/zero": "larger than the limit of 256 KiB",
		"/dev/null": "the file is empty",
	} {
		_, err := Load(argument, nil)
		assert.ErrorContains(t, err, want)
	}
}

func TestTheManualsExampleIsValid(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/operate/drills.md")
	require.NoError(t, err)
	_, example, _ := strings.Cut(string(manual), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	_, err = Parse("drills.md", []byte(example))
	require.NoError(t, err)
	reference, err := os.ReadFile("../../../docs/reference/scenarios.md")
	require.NoError(t, err)
	for kind := range parameters() {
		assert.Contains(t, string(reference), "| `"+kind+"` |")
	}
}
