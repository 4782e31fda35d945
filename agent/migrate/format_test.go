package migrate_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/test/fixture"
)

// The journal has a move's plan.
func TestFormatOfAPlanWithConfinement(t *testing.T) {
	want := migrate.Plan{Unconfining: []string{"runc"}, Kubernetes: &kube.Move{}}
	want.Kubernetes.Isolated = append(want.Kubernetes.Isolated, "Egress")
	fixture.Format(t, "confined-plan", func(dir string) error {
		text, err := json.Marshal(want)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "plan.json"), text, 0o600))
	}, func(t *testing.T, dir string) {
		got := fixture.Decode[migrate.Plan](t, fixture.Read(t, dir, "plan.json"))
		require.Equal(t, want.Unconfining, got.Unconfining)
		require.Equal(t, want.Kubernetes, got.Kubernetes)
	})
}
