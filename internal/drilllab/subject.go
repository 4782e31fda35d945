package drilllab

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/pod"
)

// Subject is the pod that a lab runs for a drill.
type Subject struct {
	pod    corev1.Pod
	images map[string]image // by their names in the lab
}

// NewSubject adapts a user's manifest to a lab, which has other nodes and reaches no registry. archives maps images of the
// manifest to files; this host pulls the others.
func NewSubject(manifest []byte, archives map[string]string) (Subject, error) {
	m, err := pod.ParseManifest(manifest)
	if err != nil {
		return Subject{}, err
	}
	s := Subject{images: map[string]image{}}
	encoded, err := json.Marshal(m)
	if err == nil {
		err = json.Unmarshal(encoded, &s.pod)
	}
	s.adapt(&s.pod.Spec, archives)
	return s, cmp.Or(err, s.checkArchives(archives))
}

// adapt lets a pod run anywhere in a lab, and adds its images to the subject's.
func (s Subject) adapt(spec *corev1.PodSpec, archives map[string]string) {
	spec.NodeName, spec.NodeSelector, spec.Affinity, spec.TopologySpreadConstraints, spec.ImagePullSecrets = "", nil, nil, nil, nil
	for _, containers := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i, c := range containers {
			source := image{reference: c.Image, archive: archives[c.Image]}
			s.images[source.labName()] = source
			containers[i].Image, containers[i].ImagePullPolicy = source.labName(), corev1.PullNever
		}
	}
}

func (s Subject) checkArchives(archives map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(archives)) {
		if _, used := s.images[image{reference: name}.labName()]; !used {
			return fmt.Errorf("no container has the image %q: write its name as the manifest does", name)
		}
		if _, err := os.Stat(archives[name]); err != nil {
			return err
		}
	}
	return nil
}

// WithFailover returns the subject with a failover policy in place of its annotations.
func (s Subject) WithFailover() Subject {
	s.pod.Annotations = map[string]string{"drover.dev/failover": "restart"}
	return s
}

// WithEvacuation returns a subject that the mesh moves off a failing node.
func (s Subject) WithEvacuation() Subject {
	s.pod = *s.pod.DeepCopy()
	metav1.SetMetaDataAnnotation(&s.pod.ObjectMeta, "drover.dev/evacuate", "auto")
	return s
}

// Run starts the subject on a site, after [Mesh.LoadImages].
func (m *Mesh) Run(ctx context.Context, s Subject, site string) (api.Pod, error) {
	manifest, err := json.Marshal(s.pod)
	if err != nil {
		return api.Pod{}, err
	}
	return m.Client(site).RunPod(ctx, manifest, site)
}
