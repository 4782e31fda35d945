package objects

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

// maxListed is how many names a notice has.
const maxListed = 10

// staleValues says, for each ConfigMap and Secret that the plan changes, which pods keep its old values and how to restart them.
func (p *plan) staleValues() (notices []string) {
	for _, o := range p.put {
		if o.Kind != state.ObjectConfigMap && o.Kind != state.ObjectSecret {
			continue
		}
		old, _ := p.start.Object(o.Key())
		changed := changedKeys(old.Manifest, o.Manifest)
		var pods, commands, replaced []string
		for _, pod := range p.start.PodsIn(o.Namespace) {
			if pod.Stopped || pod.Deleting || p.start.Finished(pod) || !readsOnce(pod, o.Key(), changed) {
				continue
			}
			if p.replaces(pod) { // that update may stall, or be undone
				replaced = append(replaced, pod.Name)
				continue
			}
			pods = append(pods, pod.Name)
			command := "drover pod stop " + pod.Name + " && drover pod start " + pod.Name
			if owner := ownerOf(p.start, pod.Name); owner.Kind.HasRevisions() {
				command = "drover rollout restart " + strings.ToLower(string(owner.Kind)) + "/" + owner.QualifiedName()
			}
			if !slices.Contains(commands, command) {
				commands = append(commands, command)
			}
		}
		if len(pods) > 0 {
			notices = append(notices, fmt.Sprintf("%s: the old values stay in the variables or subPath mounts of %s. To restart: %s",
				o.Key(), abridge(pods, ", "), abridge(commands, "; ")))
		}
		if len(replaced) > 0 {
			notices = append(notices, fmt.Sprintf("%s: the old values stay in %s, until this update has replaced them", o.Key(), abridge(replaced, ", ")))
		}
	}
	return notices
}

func abridge(all []string, separator string) string {
	if more := len(all) - maxListed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:maxListed], separator), more)
	}
	return strings.Join(all, separator)
}

// changedKeys compares two versions of a ConfigMap or Secret. Equal values of a Secret are encrypted alike.
func changedKeys(before, after []byte) map[string]bool {
	var values [2]document
	for i, data := range [][]byte{before, after} {
		doc, _ := decode(data) // nil for a new object
		values[i] = document{}
		maps.Copy(values[i], doc.child("data"))
		maps.Copy(values[i], doc.child("binaryData"))
	}
	changed := map[string]bool{}
	for _, version := range values {
		for key := range version {
			if values[0][key] != values[1][key] {
				changed[key] = true
			}
		}
	}
	return changed
}

// readsOnce reports whether a pod's containers get one of these keys of an object only when they start.
func readsOnce(pod state.Pod, object state.ObjectKey, keys map[string]bool) bool {
	if len(keys) == 0 || !bytes.Contains(pod.Manifest, []byte(strconv.Quote(object.Name))) {
		return false
	}
	return slices.ContainsFunc(podconfig.UsesAtStart(new(podOf(pod.Manifest).Spec)), func(u podconfig.Use) bool {
		return u.Ref == podconfig.Ref{Kind: object.Kind, Name: object.Name} &&
			(len(u.Keys) == 0 || slices.ContainsFunc(u.Keys, func(key string) bool { return keys[key] }))
	})
}

// replaces reports whether the plan also changes a pod, or its workload's template.
func (p *plan) replaces(pod state.Pod) bool {
	old := ownerOf(p.start, pod.Name)
	if old.UID == "" {
		old, _ = p.start.ObjectNamed(state.ObjectPod, pod.Name)
	}
	next, _ := p.view.Object(old.Key())
	was, is := manifest.TemplateOf(old.Kind, old.Manifest), manifest.TemplateOf(next.Kind, next.Manifest)
	if old.Kind == state.ObjectPod { // new labels need no restart
		return !reflect.DeepEqual(was.Spec, is.Spec)
	}
	return !reflect.DeepEqual(was, is)
}
