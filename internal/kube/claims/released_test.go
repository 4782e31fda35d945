package claims

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	want := &record{Move: "m1", Hostname: "ams", New: true, Original: &corev1.PersistentVolume{
		Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data"}},
	}}
	fixture.Format(t, "claim-record", func(dir string) error {
		c := kubetest.Client(t)
		var stored corev1.ConfigMapList
		require.NoError(t, (&Part{client: c, namespace: "drover"}).save(t.Context(), want))
		require.NoError(t, c.List(t.Context(), &stored))
		stored.Items[0].ResourceVersion = ""
		return shim.ReplaceJSON(filepath.Join(dir, "configmap.json"), stored.Items[0])
	}, func(t *testing.T, dir string) {
		stored := fixture.Decode[*corev1.ConfigMap](t, fixture.Read(t, dir, "configmap.json"))
		p := &Part{client: kubetest.Client(t, stored), namespace: "drover"}
		got, err := p.record(t.Context(), "m1", "data")
		require.NoError(t, err)
		require.Equal(t, want, got)
	})
}
