package tokens

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	want := record{
		Move: "m1", UID: "u1", Namespace: "shop", Index: 7, Home: true, ServiceAccount: "web", Lifetime: time.Hour, Epoch: 2,
		RevokeAt: noon, RenewAt: noon, Local: true,
	}
	fixture.Format(t, "token-record", func(dir string) error {
		c := kubetest.Client(t)
		var stored corev1.ConfigMapList
		require.NoError(t, (&Keeper{client: c, namespace: "drover"}).save(t.Context(), want))
		require.NoError(t, c.List(t.Context(), &stored))
		stored.Items[0].ResourceVersion = ""
		return shim.ReplaceJSON(filepath.Join(dir, "configmap.json"), stored.Items[0])
	}, func(t *testing.T, dir string) {
		stored := fixture.Decode[*corev1.ConfigMap](t, fixture.Read(t, dir, "configmap.json"))
		k := &Keeper{client: kubetest.Client(t, stored), namespace: "drover", log: slog.New(slog.DiscardHandler)}
		got, err := k.records(t.Context(), client.MatchingLabels{recordLabel: "u1"})
		require.NoError(t, err)
		require.Len(t, got, 1)
		want.stored = got[0].stored
		require.Equal(t, want, got[0])
	})
}
