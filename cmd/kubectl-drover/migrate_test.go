package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/exit"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

// invocation is a running command, for which the test plays the agent.
type invocation struct {
	t          *testing.T
	cluster    client.WithWatch
	out, err   strings.Builder
	interrupts chan os.Signal
	code       chan int
}

func invoke(t *testing.T, cluster client.WithWatch, line string) *invocation {
	i := &invocation{t: t, cluster: cluster, interrupts: make(chan os.Signal), code: make(chan int, 1)}
	c := &cli{out: &i.out, err: &i.err, interrupts: i.interrupts, cluster: cluster}
	go func() { i.code <- c.run(t.Context(), strings.Fields(line+" -n shop --kubeconfig "+os.DevNull)) }()
	synctest.Wait()
	return i
}

func (i *invocation) migration() *v1alpha1.Migration {
	var list v1alpha1.MigrationList
	require.NoError(i.t, i.cluster.List(i.t.Context(), &list, client.InNamespace("shop")))
	require.Len(i.t, list.Items, 1)
	return &list.Items[0]
}

func (i *invocation) setStatus(s v1alpha1.MigrationStatus) {
	m := i.migration()
	m.Finalizers = []string{v1alpha1.Finalizer}
	require.NoError(i.t, i.cluster.Update(i.t.Context(), m))
	m.Status = s
	require.NoError(i.t, i.cluster.Status().Update(i.t.Context(), m))
	synctest.Wait()
}

func TestMigrateShowsEachStepOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := invoke(t, kubetest.Client(t), "migrate pod/web --to-cluster west --node-selector zone=b")
		require.Equal(t, v1alpha1.Target{Cluster: "west", NodeSelector: map[string]string{"zone": "b"}}, i.migration().Spec.Target)
		ms := metav1.Duration{Duration: 40 * time.Millisecond}
		s := v1alpha1.MigrationStatus{
			Phase: v1alpha1.Running, Mode: "pre-copy", Source: v1alpha1.Place{Cluster: "east", Node: "ams"}, Target: v1alpha1.Place{Cluster: "west", Node: "fra"},
			Steps: []v1alpha1.Step{{Name: "preflight", State: "done", Duration: ms}, {Name: "precopy", State: "progress"}}, Warnings: []string{"a\x1b[2Jb"},
		}
		i.setStatus(s)
		s.Phase, s.Message, s.Cost = v1alpha1.Succeeded, "web runs on west/fra", &v1alpha1.Cost{Downtime: ms, Duration: ms, BytesSent: 100}
		s.Steps[1] = v1alpha1.Step{Name: "precopy", State: "done", Duration: ms, Note: "2 rounds"}
		i.setStatus(s)
		require.Equal(t, exit.OK, <-i.code, i.err.String())
		require.Equal(t, `web: east/ams -> west/fra (pre-copy)
  preflight     40 ms
  warning: a [2Jb
  precopy       40 ms  2 rounds
web runs on west/fra. Downtime 40 ms; 100 B sent in 40 ms.
`, i.out.String())
	})
}

func TestInterruptCancelsAndWaitsOnce(t *testing.T) {
	for _, want := range []int{exit.Aborted, exit.Interrupted} {
		synctest.Test(t, func(t *testing.T) {
			i := invoke(t, kubetest.Client(t), "migrate web")
			i.setStatus(v1alpha1.MigrationStatus{Phase: v1alpha1.Running})
			i.interrupts <- os.Interrupt
			synctest.Wait()
			require.NotNil(t, i.migration().DeletionTimestamp)
			require.Empty(t, i.code)
			if want == exit.Aborted {
				i.setStatus(v1alpha1.MigrationStatus{Phase: v1alpha1.Cancelled, Reason: v1alpha1.ReasonCancelled})
			} else {
				i.interrupts <- os.Interrupt
			}
			require.Equal(t, want, <-i.code)
		})
	}
}

func TestCancelSaysWhenItIsTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "m", Finalizers: []string{v1alpha1.Finalizer}}}
		i := invoke(t, kubetest.Client(t, m), "cancel m")
		i.setStatus(v1alpha1.MigrationStatus{Phase: v1alpha1.Succeeded, Message: "web runs on west/fra"})
		require.Equal(t, exit.Refused, <-i.code)
		require.Contains(t, i.err.String(), "past its point of no return: web runs on west/fra")
	})
}

func TestMistakesGetAdviceAndAnExitCode(t *testing.T) {
	for _, c := range []struct {
		line, want string
		create     error
		code       int
	}{
		{"migrate", "name one pod", nil, exit.Usage},
		{"migrate web -l a=b", "name one pod", nil, exit.Usage},
		{"migrate -l a=b=c", "reading --selector", nil, exit.Usage},
		{"migrate web --to-node a --node-selector b=c", "migrate --help", nil, exit.Usage},
		{"status -o xml", "must be one of", nil, exit.Usage},
		{"status none", "there is none in namespace shop", nil, exit.NotFound},
		{"migrate web", "install drover's Helm chart", &meta.NoKindMatchError{}, exit.Refused},
		{"migrate web -o json", `"cure": "ask for a role`, apierrors.NewForbidden(schema.GroupResource{}, "", os.ErrPermission), exit.Refused},
		{"migrate web", "cluster-info", apierrors.NewServiceUnavailable("down"), exit.Unavailable},
	} {
		synctest.Test(t, func(t *testing.T) {
			i := invoke(t, interceptor.NewClient(kubetest.Client(t), interceptor.Funcs{
				Create: func(context.Context, client.WithWatch, client.Object, ...client.CreateOption) error { return c.create },
			}), c.line)
			require.Equal(t, c.code, <-i.code, c.line)
			require.Contains(t, i.err.String(), c.want)
			require.Empty(t, i.out.String())
		})
	}
}
