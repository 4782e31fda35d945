package workloads

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Kubernetes' defaults for a Job.
const (
	defaultBackoffLimit = 6
	firstJobRetry       = 10 * time.Second
)

// A tally sums up the pods of a Job. Each pod is one try at one index, and its name ends in INDEX-TRY.
type tally struct {
	active      []replica
	occupied    map[int]bool // the indexes that are running or have succeeded
	restarts    int          // in the active pods
	lastFailure time.Time
}

func (w *workload) job(spec *batchv1.JobSpec) {
	if finished(w.object) {
		w.cleanUp(spec)
		return
	}
	s, t, parallelism := &w.status, w.tally(), or(spec.Parallelism, 1)
	s.Desired, s.Replicas, s.Started = or(spec.Completions, 1), len(t.active), cmp.Or(w.object.Status.Started, w.seen.now)
	limit, deadline := or(spec.BackoffLimit, defaultBackoffLimit), spec.ActiveDeadlineSeconds
	restarts := limit
	if w.followsKubernetes() {
		restarts = max(0, limit-1)
	}
	switch {
	case s.Succeeded >= s.Desired && len(t.active) == 0:
		w.end(Succeeded, "")
	case s.Failed > limit, spec.Template.Spec.RestartPolicy == corev1.RestartPolicyOnFailure && t.restarts > restarts:
		w.end(Failed, fmt.Sprintf("it failed more often than its backoffLimit of %d allows", limit))
	case spec.Suspend != nil && *spec.Suspend:
		s.Started, s.Reason = time.Time{}, "it is suspended"
		for _, r := range t.active {
			w.remove(r, "is suspended")
		}
	case deadline != nil && w.seen.now.Sub(s.Started).Seconds() >= float64(*deadline):
		w.end(Failed, fmt.Sprintf("it ran longer than its activeDeadlineSeconds of %d", *deadline))
	case len(t.active) > parallelism && w.followsKubernetes():
		for _, r := range w.byWorth(t.active)[parallelism:] {
			w.remove(r, "has more pods than its parallelism")
		}
	case w.seen.now.Sub(t.lastFailure).Abs() < backOff(firstJobRetry, s.Failed): // a wrong clock may have dated it ahead
		s.Reason = "a pod has failed, and the next starts after a back-off of " + backOff(firstJobRetry, s.Failed).String()
	case s.Succeeded < s.Desired:
		free := parallelism - len(t.active)
		if policy := spec.PodReplacementPolicy; policy != nil && *policy == batchv1.Failed {
			for _, p := range slices.DeleteFunc(w.view.Pods(), func(p state.Pod) bool { return !w.leaving(p) }) {
				t.occupied[w.index(p.Name)] = true
				free--
			}
		}
		for i := 0; free > 0 && i < or(spec.Completions, parallelism); i++ {
			if !t.occupied[i] {
				w.create(w.jobPod(spec, i))
				free--
			}
		}
	}
	if len(w.changes.Delete) == 0 {
		w.compare(t.active, func(name string) *corev1.Pod {
			p := w.jobPod(spec, w.index(name))
			p.Name = name
			return p
		})
		w.amend(t.active)
	}
}

func (w *workload) end(phase, reason string) {
	w.status.Phase, w.status.Reason, w.status.Finished = phase, reason, w.seen.now
	w.status.Replicas, w.status.Ready = 0, 0
}

// cleanUp removes the pods that a failed Job still runs, and the Job itself after its time to live.
func (w *workload) cleanUp(spec *batchv1.JobSpec) {
	w.status = w.object.Status
	if ttl := spec.TTLSecondsAfterFinished; ttl != nil && w.seen.now.Sub(w.status.Finished).Seconds() >= float64(*ttl) {
		w.changes.Delete = []state.ObjectRef{{Key: w.object.Key(), UID: w.object.UID, Generation: w.object.Generation}}
		return
	}
	for _, r := range w.pods {
		if !finished(r.Object) {
			w.remove(r, "has ended: "+w.status.Reason)
		}
	}
}

// tally also commits the result of each pod that has just ended, so that it counts even if its node is lost.
func (w *workload) tally() tally {
	t := tally{occupied: map[int]bool{}}
	for _, r := range w.pods {
		if phase := r.result(); phase != "" && !finished(r.Object) {
			ended := state.ObjectStatus{Phase: phase, Reason: r.report.Reason, Finished: w.seen.now}
			w.changes.Status = append(w.changes.Status, statusChange(r.Object, ended)...)
			r.Status = ended
		}
		switch r.Status.Phase {
		case Failed:
			w.status.Failed++
			if r.Status.Finished.After(t.lastFailure) {
				t.lastFailure = r.Status.Finished
			}
			continue
		case Succeeded:
			w.status.Succeeded++
		default:
			t.active, t.restarts = append(t.active, r), t.restarts+r.report.Restarts()
			if why := r.problem(); why == "" {
				w.status.Ready++
			} else {
				w.status.Reason = "pod " + r.QualifiedName() + ": " + why
			}
		}
		t.occupied[w.index(r.Name)] = true
	}
	return t
}

func (w *workload) index(name string) int {
	index, _, _ := strings.Cut(strings.TrimPrefix(name, w.prefix()), "-")
	return ordinal(index)
}

// result returns how a pod has ended, or "". A node also reports a pod as failed if it can't read its status, which is no result.
func (r replica) result() string {
	switch {
	case r.moving() || !slices.ContainsFunc(r.report.Containers, exited):
	case r.report.Phase == api.PodSucceeded:
		return Succeeded
	case r.report.Phase == api.PodFailed:
		return Failed
	}
	return ""
}

// jobPod returns the next try at an index.
func (w *workload) jobPod(spec *batchv1.JobSpec, i int) *corev1.Pod {
	index, name := strconv.Itoa(i), ""
	for try := 0; name == "" || w.taken(name); try++ {
		name = fmt.Sprintf("%s%d-%d", w.prefix(), i, try)
	}
	p := w.newPod(&spec.Template, name)
	metav1.SetMetaDataLabel(&p.ObjectMeta, batchv1.JobNameLabel, w.object.Name)
	metav1.SetMetaDataLabel(&p.ObjectMeta, "job-name", w.object.Name)
	if spec.CompletionMode == nil || *spec.CompletionMode != batchv1.IndexedCompletion {
		return p
	}
	p.Spec.Hostname = w.member(i)
	metav1.SetMetaDataLabel(&p.ObjectMeta, batchv1.JobCompletionIndexAnnotation, index)
	metav1.SetMetaDataAnnotation(&p.ObjectMeta, batchv1.JobCompletionIndexAnnotation, index)
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for c := range list {
			list[c].Env = slices.Insert(list[c].Env, 0, corev1.EnvVar{Name: "JOB_COMPLETION_INDEX", Value: index})
		}
	}
	return p
}
