package drilllab

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
)

// testedLabel marks the pods of the workload under test.
const testedLabel = "drill-subject"

// App is an application that a lab applies for a drill.
type App struct {
	Subject // has its images
	files   []*droverv1.ManifestFile
	tested  manifest.Object
}

// NewApp is [NewSubject] for any objects. tested is the one whose pod the drill will act on. Labels that the scenario's moves select,
// and that no pod has, go to all pods that can move.
func NewApp(objects []manifest.Object, tested manifest.Object, archives map[string]string, drill scenario.Scenario) (App, error) {
	a := App{Subject: Subject{images: map[string]image{}}, tested: tested}
	group, _ := groupLabels(drill) // another form of selector is for the application's own labels
	documents := make([]map[string]any, len(objects))
	for i, o := range objects {
		if err := json.Unmarshal(o.JSON, &documents[i]); err != nil {
			return a, err
		}
		for key := range labelsOf(podIn(documents[i])) {
			delete(group, key)
		}
	}
	for i, o := range objects {
		if pod := podIn(documents[i]); pod != nil {
			isTested := o.Kind == tested.Kind && o.Namespace == tested.Namespace && o.Name == tested.Name
			if err := a.adaptPod(pod, isTested, archives); err != nil {
				return a, err
			}
			for key, value := range group {
				if Movable(o.Kind) {
					labelsOf(pod)[key] = value
				}
			}
		}
		encoded, err := json.Marshal(documents[i])
		if err != nil {
			return a, err
		}
		a.files = append(a.files, &droverv1.ManifestFile{Name: strings.ToValidUTF8(o.File, "?"), Data: encoded})
	}
	return a, a.checkArchives(archives)
}

// Movable reports whether the pods of a kind run for good, and on any node.
func Movable(kind string) bool { return kind == "Pod" || kind == "Deployment" || kind == "StatefulSet" }

// podIn returns the pod or the pod template in an object, or nil.
func podIn(object map[string]any) map[string]any {
	spec, _ := object["spec"].(map[string]any)
	if spec["containers"] != nil {
		return object
	}
	for _, key := range []string{"template", "jobTemplate"} {
		if inner, ok := spec[key].(map[string]any); ok {
			return podIn(inner)
		}
	}
	return nil
}

// labelsOf returns the labels of a pod, to be read or changed.
func labelsOf(pod map[string]any) map[string]any {
	if pod == nil {
		return nil
	}
	for _, key := range []string{"metadata", "labels"} {
		inner, ok := pod[key].(map[string]any)
		if !ok {
			inner = map[string]any{}
			pod[key] = inner
		}
		pod = inner
	}
	return pod
}

func (a App) adaptPod(pod map[string]any, tested bool, archives map[string]string) error {
	var spec corev1.PodSpec
	encoded, err := json.Marshal(pod["spec"])
	if err == nil {
		err = json.Unmarshal(encoded, &spec)
	}
	a.adapt(&spec, archives)
	if tested {
		labelsOf(pod)[testedLabel] = "true"
		onSite := corev1.NodeSelectorRequirement{Key: state.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{SubjectSite()}}
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{
			{Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{onSite}}},
		}}}
	}
	pod["spec"] = spec
	return err
}

// SubjectSite is where the pod under test starts. Clients enter the mesh at the first site.
func SubjectSite() string { return lab.SiteNames(2)[1] }

// Apply stores the application, after [Mesh.LoadImages].
func (m *Mesh) Apply(ctx context.Context, a App) error {
	_, err := m.Client(SubjectSite()).ApplyObjects(ctx, &droverv1.ApplyObjectsRequest{Files: a.files})
	return err
}

// TestedPod returns a running pod of the workload under test: the one of that name if there is one, or else one on [SubjectSite].
func (m *Mesh) TestedPod(ctx context.Context, a App, name string) (api.Pod, error) {
	client := m.Client(SubjectSite())
	names, selectErr := client.SelectPods(ctx, a.tested.Namespace, testedLabel)
	pods, listErr := client.ListPods(ctx, false)
	if err := cmp.Or(selectErr, listErr); err != nil {
		return api.Pod{}, err
	}
	pods = slices.DeleteFunc(pods, func(p api.Pod) bool {
		return !slices.Contains(names, p.Name) || p.Phase != api.PodRunning || name != "" && p.Name != name
	})
	if len(pods) == 0 {
		return api.Pod{}, fmt.Errorf("%s %s has no running pod %s", a.tested.Kind, a.tested.Name, cmp.Or(name, "to test"))
	}
	return pods[max(0, slices.IndexFunc(pods, func(p api.Pod) bool { return p.Node == SubjectSite() }))], nil
}
