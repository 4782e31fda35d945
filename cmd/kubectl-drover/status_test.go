package main

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/exit"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

func TestStatusKeepsTheOrderOfMigrationsWithinOneSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		migration := func(name, version string) *v1alpha1.Migration {
			return &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, ResourceVersion: version, CreationTimestamp: metav1.Now()}}
		}
		i := invoke(t, kubetest.Client(t, migration("web-z", "99"), migration("web-a", "100")), "status")
		require.Equal(t, exit.OK, <-i.code, i.err.String())
		require.Regexp(t, `\nweb-z .*\nweb-a `, i.out.String())
	})
}
