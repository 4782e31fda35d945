//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/testapp"
)

// pod is a Pod object as it was when it was read. Its methods that speak HTTP expect testapp in it.
type pod struct {
	corev1.Pod
	e       *env
	cluster string
	offset  int // of testapp's ports
}

// runPod starts a movable pod with testapp on a node, with the label app=NAME.
func (e *env) runPod(node, name string) *pod {
	e.t.Helper()
	e.apply(e.clusterOf(node), fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, labels: {app: %[1]s}}
spec:
  runtimeClassName: drover
  nodeName: %s
  containers: [{name: app, image: $IMAGE}]
`, name, node))
	return e.pod(e.clusterOf(node), name)
}

// pod waits for a Ready pod, given by its name or by a label selector that matches exactly one.
func (e *env) pod(cluster, nameOrSelector string) *pod {
	e.t.Helper()
	return e.pods(cluster, nameOrSelector, 1)[0]
}

// pods waits until exactly n pods match that aren't being deleted, and all of them are Ready.
func (e *env) pods(cluster, nameOrSelector string, n int) (found []*pod) {
	e.t.Helper()
	query := "pods?fieldSelector=metadata.name=" + nameOrSelector
	if strings.Contains(nameOrSelector, "=") {
		query = "pods?labelSelector=" + nameOrSelector
	}
	e.eventually(fmt.Sprintf("%s has %d Ready pods %s", cluster, n, nameOrSelector), func() error {
		var list corev1.PodList
		if err := e.tryGet(cluster, query, &list); err != nil {
			return err
		}
		found = nil
		for _, item := range list.Items {
			e.trace(string(item.UID))
			if item.DeletionTimestamp != nil {
				continue
			}
			if !slices.ContainsFunc(item.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }) {
				return fmt.Errorf("%s is %s and not Ready", item.Name, item.Status.Phase)
			}
			found = append(found, &pod{Pod: item, e: e, cluster: cluster})
		}
		if len(found) != n {
			return fmt.Errorf("there are %d", len(found))
		}
		return nil
	})
	for _, p := range found {
		if !p.Spec.HostNetwork {
			e.trace(p.Status.PodIP)
		}
	}
	return found
}

// gone waits until this Pod object no longer exists. Another one may have its name.
func (p *pod) gone() {
	p.e.t.Helper()
	p.e.eventually("the Pod "+p.Name+" is gone from "+p.Spec.NodeName, func() error {
		var now corev1.Pod
		err := p.e.tryGet(p.cluster, "pods/"+p.Name, &now)
		if errors.Is(err, kubelab.ErrNotFound) || err == nil && now.UID != p.UID {
			return nil
		}
		return errors.Join(err, errors.New("it is still there"))
	})
}

// restarts returns the sum of the containers' current restart counts.
func (p *pod) restarts() (n int32) {
	p.e.t.Helper()
	var now corev1.Pod
	p.e.get(p.cluster, "pods/"+p.Name, &now)
	for _, c := range slices.Concat(now.Status.InitContainerStatuses, now.Status.ContainerStatuses) {
		n += c.RestartCount
	}
	return n
}

// exec runs a shell command in the pod's first container.
func (p *pod) exec(script string) string {
	p.e.t.Helper()
	return p.e.kubectl(p.cluster, "exec", p.Name, "--container", p.Spec.Containers[0].Name, "--", "sh", "-c", script)
}

// at returns the pod for talking to the testapp that was started with -offset.
func (p *pod) at(offset int) *pod {
	other := *p
	other.offset = offset
	return &other
}

// counter returns the address of testapp's counter.
func (p *pod) counter() string {
	return net.JoinHostPort(p.Status.PodIP, strconv.Itoa(testapp.CounterPort+p.offset))
}

// do gives testapp an order, such as "open?path=/tmp/a&text=b". See [testapp.Server.ServeHTTP].
func (p *pod) do(order string) {
	p.e.t.Helper()
	p.state() // waits until it listens
	_, err := p.tryHTTP("/do/" + order)
	require.NoError(p.e.t, err)
}

// state returns testapp's state, as soon as it answers.
func (p *pod) state() (s testapp.State) {
	p.e.t.Helper()
	p.e.eventually(p.Name+" answers", func() error {
		body, err := p.tryHTTP("/state")
		return errors.Join(err, json.Unmarshal(body, &s))
	})
	return s
}

// tryHTTP sends a request from the pod's node.
func (p *pod) tryHTTP(path string) ([]byte, error) {
	client := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DialContext: p.e.lab.Dialer(p.Spec.NodeName), DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprintf("http://%s:%d%s", p.Status.PodIP, testapp.HTTPPort+p.offset, path))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return body, err
}

// dial makes the pod a client of a counter. The returned function is for [env.unbroken], and finds the pod wherever it has moved.
func (p *pod) dial(address string) func() testapp.Result {
	p.e.t.Helper()
	p.e.eventually(p.Name+" connects to "+address, func() error { _, err := p.tryHTTP("/do/dial?to=" + address); return err })
	return func() testapp.Result { return p.state().Dialed[address] }
}

// connect starts a client of a counter in a site. The returned function is for [env.unbroken].
func (e *env) connect(site, address string) func() testapp.Result {
	e.t.Helper()
	var client *testapp.Client
	e.eventually(site+" connects to "+address, func() (err error) {
		client, err = testapp.Connect(e.ctx(), e.lab.Dialer(site), address)
		return err
	})
	e.t.Cleanup(func() { client.Close() })
	return client.Result
}

// serve starts a counter in a site, outside any pod, and returns its address.
func (e *env) serve(site string) string {
	e.t.Helper()
	var listener net.Listener
	address := e.address(site) + ":0"
	require.NoError(e.t, e.lab.InNetwork(site, func() (err error) { listener, err = net.Listen("tcp", address); return err }))
	e.t.Cleanup(func() { listener.Close() })
	go testapp.NewServer().ServeTCP(listener)
	return listener.Addr().String()
}

// unbroken requires that each client still gets answers, and has noticed nothing but delays.
func (e *env) unbroken(clients ...func() testapp.Result) {
	e.t.Helper()
	for i, result := range clients {
		before := result().Answers
		e.eventually(fmt.Sprintf("client %d gets more answers", i), func() error {
			if now := result(); now.Err() == nil && now.Answers < before+2 {
				return fmt.Errorf("it hangs after %d", now.Answers)
			}
			return nil
		})
		require.NoError(e.t, result().Err(), "client %d", i)
	}
}

// migrate runs kubectl drover migrate with flags such as --to-cluster, and returns the Ready pod on the target.
func (p *pod) migrate(flags ...string) *pod {
	p.e.t.Helper()
	m, err := p.tryMigrate(flags...)
	require.NoError(p.e.t, err, "%+v", m.Status)
	return p.e.moved(m)
}

// moved returns the Ready pod that a successful Migration has left on its target.
func (e *env) moved(m v1alpha1.Migration) *pod {
	e.t.Helper()
	require.Equal(e.t, v1alpha1.Succeeded, m.Status.Phase, m.Status.Message)
	e.t.Logf("%s moved from %s to %s: %+v; warnings: %q", m.Spec.Pod, m.Status.Source, m.Status.Target, m.Status.Cost, m.Status.Warnings)
	p := e.pod(m.Status.Target.Cluster, m.Status.TargetPod)
	require.Equal(e.t, m.Status.Target.Node, p.Spec.NodeName)
	return p
}

// tryMigrate returns the finished Migration, also if it was refused or failed.
func (p *pod) tryMigrate(flags ...string) (m v1alpha1.Migration, err error) {
	out, err := p.e.tryKubectl(p.cluster, append([]string{"drover", "migrate", p.Name, "--output=json"}, flags...)...)
	if out != "" {
		err = errors.Join(err, json.Unmarshal([]byte(out), &m))
	}
	return m, err
}

// startMigration creates a Migration, and returns its name at once.
func (p *pod) startMigration(flags ...string) string {
	p.e.t.Helper()
	m, err := p.tryMigrate(append(flags, "--wait=false")...)
	require.NoError(p.e.t, err)
	return m.Name
}

// finished waits until a Migration has ended, in whichever way.
func (e *env) finished(cluster, name string) (m v1alpha1.Migration) {
	e.t.Helper()
	e.within(commandTimeout, "the Migration "+name+" ends", func() error {
		m = v1alpha1.Migration{}
		if err := e.tryGet(cluster, v1alpha1.GroupVersion().String()+":migrations/"+name, &m); err != nil || m.Status.Phase.Finished() {
			return err
		}
		return fmt.Errorf("it is %s at step %q: %s", m.Status.Phase, m.Status.Step, m.Status.Message)
	})
	return m
}
