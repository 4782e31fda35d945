package manifest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// MaxReplicas limits the replicas of a workload, and the completions, parallelism and retries of a Job.
const MaxReplicas = 10_000

// Requires returns the feature level for a Pod or a workload's template, and the feature that needs it.
func (o Object) Requires() (level state.FeatureLevel, feature string) {
	t := TemplateOf(state.ObjectKind(o.Kind), o.JSON)
	level, feature = pod.TemplateRequires(t.Annotations, &t.Spec)
	if state.ObjectKind(o.Kind) == state.ObjectCronJob && level < state.LevelOperations {
		return state.LevelOperations, "a CronJob"
	}
	return level, feature
}

// TemplateOf returns the pod that an accepted object is or makes. It is empty for other kinds.
func TemplateOf(kind state.ObjectKind, data []byte) (t corev1.PodTemplateSpec) {
	var object struct {
		Spec struct {
			Template    corev1.PodTemplateSpec  `json:"template"`
			JobTemplate batchv1.JobTemplateSpec `json:"jobTemplate"`
		} `json:"spec"`
	}
	if kind == state.ObjectPod {
		_ = json.Unmarshal(data, &t) // Parse has encoded it
		return t
	}
	_ = json.Unmarshal(data, &object) // likewise
	if kind == state.ObjectCronJob {
		return object.Spec.JobTemplate.Spec.Template
	}
	return object.Spec.Template
}

// pod checks a pod exactly as the node that runs it will.
func (v *validator) pod(at string, p *corev1.Pod) {
	data, err := json.Marshal(p)
	if err == nil {
		_, err = pod.ParseManifest(data)
	}
	if invalid, ok := errors.AsType[*pod.ManifestError](err); ok {
		for _, problem := range invalid.Problems {
			v.failf(strings.Trim(at+"."+problem.Field, "."), "%s", problem.Reason)
		}
	} else if err != nil {
		v.failf(at, "%v", err)
	}
}

func (v *validator) template(t *corev1.PodTemplateSpec) {
	v.pod("spec.template", &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Name: "template", Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	})
}

func within[T int32 | int64](v *validator, at string, n *T, limit T) {
	if n != nil && (*n < 0 || *n > limit) {
		v.failf(at, "%d is not between 0 and the limit of %d", *n, limit)
	}
}

// selector returns nil if the selector is invalid.
func (v *validator) selector(at string, s *metav1.LabelSelector) labels.Selector {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		v.failf(at, "%v", err)
		return nil
	}
	return selector
}

// replicated checks what Deployments, StatefulSets and DaemonSets have in common.
func (v *validator) replicated(s *metav1.LabelSelector, t *corev1.PodTemplateSpec, replicas *int32, minReady int32) {
	switch selector := v.selector("spec.selector", s); {
	case selector == nil:
	case s == nil || selector.Empty():
		v.failf("spec.selector", "required: repeat the template's labels under matchLabels")
	case !selector.Matches(labels.Set(t.Labels)):
		v.failf("spec.selector", "does not match spec.template.metadata.labels")
	}
	if policy := t.Spec.RestartPolicy; policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure {
		v.failf("spec.template.spec.restartPolicy", "must be Always; use a Job for pods that finish")
	}
	within(v, "spec.replicas", replicas, MaxReplicas)
	within(v, "spec.minReadySeconds", &minReady, math.MaxInt32)
	v.template(t)
}

func (v *validator) deployment(d *appsv1.Deployment) {
	v.replicated(d.Spec.Selector, &d.Spec.Template, d.Spec.Replicas, d.Spec.MinReadySeconds)
	oneOf(v, "spec.strategy.type", d.Spec.Strategy.Type, "RollingUpdate", "Recreate")
	if r := d.Spec.Strategy.RollingUpdate; r != nil {
		v.share("maxSurge", &r.MaxSurge)
		v.share("maxUnavailable", &r.MaxUnavailable)
	}
}

func (v *validator) daemonSet(d *appsv1.DaemonSet) {
	v.replicated(d.Spec.Selector, &d.Spec.Template, nil, d.Spec.MinReadySeconds)
	oneOf(v, "spec.updateStrategy.type", d.Spec.UpdateStrategy.Type, "RollingUpdate", "OnDelete")
	if r := d.Spec.UpdateStrategy.RollingUpdate; r != nil {
		v.share("maxSurge", &r.MaxSurge)
		v.share("maxUnavailable", &r.MaxUnavailable)
	}
}

func (v *validator) statefulSet(s *appsv1.StatefulSet) {
	spec, template := &s.Spec, s.Spec.Template
	template.Spec.Volumes = slices.Clone(template.Spec.Volumes)
	volumes, claims := map[string]bool{}, map[string]bool{}
	for i := range template.Spec.Volumes {
		volumes[template.Spec.Volumes[i].Name] = true
	}
	for i := range spec.VolumeClaimTemplates {
		at, claim := fmt.Sprintf("spec.volumeClaimTemplates[%d]", i), &spec.VolumeClaimTemplates[i]
		v.claim(at+".spec", &claim.Spec)
		v.labels(at+".metadata.labels", claim.Labels)
		switch wrong := validation.IsDNS1123Label(claim.Name); {
		case len(wrong) > 0:
			v.check(at+".metadata.name", wrong)
		case claims[claim.Name]:
			v.failf(at+".metadata.name", "%q is used twice", claim.Name)
		case !volumes[claim.Name]:
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name}}
			template.Spec.Volumes = append(template.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: source})
		}
		claims[claim.Name] = true
	}
	v.replicated(spec.Selector, &template, spec.Replicas, spec.MinReadySeconds)
	oneOf(v, "spec.podManagementPolicy", spec.PodManagementPolicy, "OrderedReady", "Parallel")
	oneOf(v, "spec.updateStrategy.type", spec.UpdateStrategy.Type, "RollingUpdate", "OnDelete")
	if rolling := spec.UpdateStrategy.RollingUpdate; rolling != nil {
		within(v, "spec.updateStrategy.rollingUpdate.partition", rolling.Partition, math.MaxInt32)
		v.share("maxUnavailable", &rolling.MaxUnavailable)
	}
	if spec.Ordinals != nil {
		within(v, "spec.ordinals.start", &spec.Ordinals.Start, MaxReplicas)
	}
	if spec.ServiceName != "" {
		v.check("spec.serviceName", validation.IsDNS1123Label(spec.ServiceName))
	}
}

func (v *validator) job(j *batchv1.Job) {
	spec := &j.Spec
	if policy := spec.Template.Spec.RestartPolicy; policy == "" || policy == corev1.RestartPolicyAlways {
		v.failf("spec.template.spec.restartPolicy", "must be OnFailure or Never in a Job")
	}
	if _, set := spec.Template.Annotations["drover.dev/sleep-after"]; set {
		v.failf("spec.template.metadata.annotations", "drover.dev/sleep-after is not for a Job: no timer wakes a pod, so it would never finish")
	}
	within(v, "spec.parallelism", spec.Parallelism, MaxReplicas)
	within(v, "spec.completions", spec.Completions, MaxReplicas)
	within(v, "spec.backoffLimit", spec.BackoffLimit, MaxReplicas)
	within(v, "spec.activeDeadlineSeconds", spec.ActiveDeadlineSeconds, math.MaxInt32)
	within(v, "spec.ttlSecondsAfterFinished", spec.TTLSecondsAfterFinished, math.MaxInt32)
	if mode := spec.CompletionMode; mode != nil {
		oneOf(v, "spec.completionMode", *mode, "NonIndexed", "Indexed")
		if *mode == batchv1.IndexedCompletion && spec.Completions == nil && spec.Parallelism != nil {
			v.failf("spec.completions", "required with completionMode Indexed")
		}
	}
	v.template(&spec.Template)
}
