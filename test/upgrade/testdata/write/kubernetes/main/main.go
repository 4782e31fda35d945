// Command main writes the files of a Kubernetes node, with a value in every field, into the directory that is its argument. It is
// built together with ../../stores/must.go. The directories beside this one are added to the packages of their names.
package main

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/kubemove"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube/install/member"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

func fillAll(pointer any) { fill(reflect.ValueOf(pointer).Elem(), "") }

func main() {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "p1", CreationTimestamp: metav1.NewTime(noon)}
	spec := corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "redis:7"}}}
	samples = append(samples, corev1.Pod{ObjectMeta: meta, Spec: spec}, corev1.PodTemplateSpec{ObjectMeta: meta, Spec: spec}, resource.MustParse("1Gi"))

	out := os.Args[1]
	check(kubemove.WriteFixture(filepath.Join(out, "moves"), fillAll))
	check(kubelet.WriteFixture(filepath.Join(out, "bundle"), fillAll))
	check(member.WriteFixture(out, fillAll))
	writeStore(shim.Store(filepath.Join(out, "store")))

	plan := must(migrate.WriteKubernetesFixture(filepath.Join(out, "journals"), func(p *migrate.Plan) {
		p.Preserves = preserve.Supported(func(string) bool { return true })
		fillAll(&p.Kubernetes)
		fillAll(&p.Pod.Kubernetes)
	}))
	check(os.WriteFile(filepath.Join(out, "plan.json"), must(json.Marshal(plan)), 0o644))
}

func writeStore(store shim.Store) {
	var c shim.Copy
	fillAll(&c)
	c.Key, c.Phase, c.Volumes = shim.MoveKey("m1"), shim.Protected, nil
	for _, kind := range []shim.Kind{shim.Disk, shim.Memory, shim.Claim, shim.Projected} {
		var v shim.Volume
		fillAll(&v)
		v.Kind = kind
		c.Volumes = append(c.Volumes, v)
	}
	check(store.SaveCopy(c))
	check(store.Bind(c, "Pod"))
	check(shim.Link(store.Path("uids", c.UID), c.Key))
	for _, phase := range []shim.Phase{shim.Arriving, shim.Running, shim.Left} {
		check(store.SaveCopy(shim.Copy{Key: string(phase), Phase: phase}))
	}
	var container shim.Container
	fillAll(&container)
	check(store.SaveContainer(container))
	check(store.SetAddressesInUse([]netip.Addr{c.Addr}))
}
