package topology

import (
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestPathOfASilentHiddenNodeIsUnknown(t *testing.T) {
	relayed := &droverv1.NodePath{Kind: "relayed", Relay: "ams"}
	l := links{live: map[string]end{
		"ams": {}, "fra": {}, "nyc": {hidden: true},
		"sin": {hidden: true, answer: &droverv1.NodeMeasurements{Paths: map[string]*droverv1.NodePath{"nyc": relayed}}},
	}}
	require.Nil(t, l.path("ams", "fra"))
	require.Equal(t, "unknown", l.path("ams", "nyc").GetKind())
	require.Same(t, relayed, l.path("nyc", "sin"))
}
