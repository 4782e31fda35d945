package objects

import (
	"crypto/rand"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
)

// kubectl's annotations.
const (
	changeCause = "kubernetes.io/change-cause"
	restartedAt = "kubectl.kubernetes.io/restartedAt"
)

const (
	templatePath        = "spec.template"
	templateAnnotations = templatePath + ".metadata.annotations"

	defaultRevisions = 10 // Kubernetes' revisionHistoryLimit
	maxRevisions     = 100
)

// currentRevision returns the number of a workload's template, given its earlier ones.
func currentRevision(earlier []state.Object) int64 {
	if len(earlier) == 0 {
		return 1
	}
	return state.RevisionNumber(earlier[len(earlier)-1].Key()) + 1
}

// keepRevision stores the template that a change replaces, in the same command. As in Kubernetes, a template that comes back gets a
// new number.
func (p *plan) keepRevision(o state.Object, before, after document) error {
	if !o.Kind.HasRevisions() || before == nil || p.start.FeatureLevel() < state.LevelOperations {
		return nil
	}
	limit, earlier := defaultRevisions, p.start.Revisions(o.Key())
	if n, ok := after.at("spec.revisionHistoryLimit").(int64); ok {
		limit = int(min(max(n, 0), maxRevisions)) // earlier releases accepted any number
	}
	kept := slices.Clone(earlier)
	if was, is := before.at(templatePath), after.at(templatePath); limit > 0 && !reflect.DeepEqual(was, is) {
		key := state.RevisionKey(o, currentRevision(earlier))
		data, err := json.Marshal(revisionOf(before))
		if err != nil {
			return err
		}
		p.history.Put = append(p.history.Put, state.Object{
			Kind: key.Kind, Namespace: key.Namespace, Name: key.Name, UID: strings.ToLower(rand.Text()), Owner: o.Key(), Created: time.Now(), Manifest: data,
		})
		kept = slices.DeleteFunc(kept, func(r state.Object) bool {
			stored, _ := decode(r.Manifest) // the state has only JSON objects
			return reflect.DeepEqual(stored.at(templatePath), is)
		})
		limit--
	}
	kept = kept[max(0, len(kept)-limit):]
	for _, r := range earlier {
		if !slices.ContainsFunc(kept, func(k state.Object) bool { return k.UID == r.UID }) {
			p.history.Delete = append(p.history.Delete, state.ObjectRef{Key: r.Key(), UID: r.UID})
		}
	}
	return nil
}

// revisionOf returns the manifest of a revision: its workload's, with only the name, the change's cause and the template.
func revisionOf(workload document) document {
	metadata := document{"name": workload.at("metadata.name"), "namespace": workload.at("metadata.namespace")}
	if cause := workload.child("metadata.annotations")[changeCause]; cause != nil {
		metadata.make("annotations")[changeCause] = cause
	}
	return document{"metadata": metadata, "spec": document{"template": workload.at(templatePath)}}
}
