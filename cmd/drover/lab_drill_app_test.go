package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/manifest"
)

func drilledObjects() []manifest.Object {
	return []manifest.Object{
		{Kind: "Service", Namespace: "default", Name: "web"}, {Kind: "Job", Namespace: "default", Name: "web"},
		{Kind: "Deployment", Namespace: "default", Name: "web"}, {Kind: "StatefulSet", Namespace: "shop", Name: "db"},
	}
}

func TestALabDrillFindsItsWorkload(t *testing.T) {
	all := drilledObjects()
	for arg, want := range map[string]string{
		"deploy/web": "Deployment ", "Deployment.apps/web": "Deployment ", "jobs/web": "Job ", "db": "StatefulSet ", "sts/db.shop": "StatefulSet ",
		"db-1": "StatefulSet db-1.shop", "po/db-1.shop": "StatefulSet db-1.shop",
	} {
		o, pod, err := testedObject(all, arg)
		require.NoError(t, err, arg)
		require.Equal(t, want, o.Kind+" "+pod, arg)
	}
	for _, arg := range []string{"", "web", "svc/web", "sts/web", "deploy/", "db-x", "deploy/db-1"} {
		_, _, err := testedObject(all, arg)
		var usage usageError
		require.ErrorAs(t, err, &usage, arg)
		require.Equal(t, "name one with --pod: job/web, deployment/web, statefulset/db.shop", usage.hint, arg)
	}
	o, _, err := testedObject(all[:3], "")
	require.NoError(t, err)
	require.Equal(t, "Deployment", o.Kind)
	_, _, err = testedObject(all[:1], "")
	require.ErrorContains(t, err, "no pod to test")
}

func FuzzTestedObject(f *testing.F) {
	f.Add("po/db-1.shop")
	f.Fuzz(func(t *testing.T, arg string) {
		if o, _, err := testedObject(drilledObjects(), arg); err == nil {
			require.Contains(t, []string{"Pod", "Deployment", "StatefulSet", "DaemonSet", "Job"}, o.Kind)
			require.Contains(t, arg, o.Name[:1])
		}
	})
}
