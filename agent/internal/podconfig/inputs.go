package podconfig

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// Limits for one pod. Its objects and its volumes each have maxBytes.
const (
	maxBytes = 64 << 20
	maxFiles = 1 << 15
)

// Inputs is what a pod's variables and files are made from, apart from its manifest. It holds Secret values, so it is stored
// only on a tmpfs, and by package offline. That tmpfs moves with the pod: this is a stored format.
type Inputs struct {
	Node        string            `json:"node"`
	HostIP      string            `json:"host_ip"`
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	Objects     map[string]Object `json:"objects,omitempty"` // by [Ref.String]
}

// Object is one version of a ConfigMap or Secret.
type Object struct {
	Version string            `json:"version"`
	Data    map[string][]byte `json:"data,omitempty"`
	Binary  []string          `json:"binary,omitempty"` // the sorted keys of a ConfigMap's binaryData, which envFrom skips
}

// Equal compares objects by their versions.
func (in Inputs) Equal(other Inputs) bool {
	return in.Node == other.Node && in.HostIP == other.HostIP && maps.Equal(in.Labels, other.Labels) &&
		maps.Equal(in.Annotations, other.Annotations) &&
		maps.EqualFunc(in.Objects, other.Objects, func(a, b Object) bool { return a.Version == b.Version })
}

// HasSecret reports whether one of the objects is a Secret.
func (in Inputs) HasSecret() bool {
	for ref := range in.Objects {
		if strings.HasPrefix(ref, Ref{Kind: state.ObjectSecret}.String()) {
			return true
		}
	}
	return false
}

// Secrets decrypts what a pod uses of a Secret.
type Secrets interface {
	Values(ctx context.Context, p *corev1.Pod, name string) (map[string][]byte, error)
}

// Update returns a pod's current inputs. It asks only for Secrets that have changed. After an error the result has the
// objects of the receiver, so that a pod never has an incomplete set.
func (in Inputs) Update(ctx context.Context, v state.View, pod state.Pod, secrets Secrets) (Inputs, error) {
	p, err := Decode(pod.Manifest)
	if err != nil {
		return in, err
	}
	node, _ := v.Node(pod.Node)
	in.Node, in.HostIP, in.Labels, in.Annotations = pod.Node, node.Addr.Addr().String(), p.Labels, p.Annotations
	found, err := stored(v, p, in.Objects)
	if err != nil {
		return in, err
	}
	objects := map[string]Object{}
	for ref, o := range found {
		if ref.Kind == state.ObjectSecret && o.Version != in.Objects[ref.String()].Version {
			if o.Data, err = secrets.Values(ctx, p, ref.Name); err != nil {
				return in, err
			}
		}
		objects[ref.String()] = o
	}
	in.Objects = objects
	return in, nil
}

// stored returns the objects that a pod uses. Those that are current in known come from there. Other Secrets are sealed.
func stored(v state.View, p *corev1.Pod, known map[string]Object) (map[Ref]Object, error) {
	found, size := map[Ref]Object{}, 0
	for _, u := range Uses(&p.Spec) {
		record, ok := v.Object(state.ObjectKey{Kind: u.Kind, Namespace: p.Namespace, Name: u.Name})
		if !ok && u.Optional {
			continue
		}
		if !ok {
			return nil, fmt.Errorf("%s does not exist", u.Ref)
		}
		if _, seen := found[u.Ref]; !seen {
			if size += len(record.Manifest); size > maxBytes {
				return nil, fmt.Errorf("the pod's ConfigMaps and Secrets exceed %d MiB", maxBytes>>20)
			}
			o, err := objectOf(record, known[u.String()])
			if err != nil {
				return nil, fmt.Errorf("reading %s: %w", u.Ref, err)
			}
			found[u.Ref] = o
		}
		for _, key := range u.Keys {
			if _, ok := found[u.Ref].Data[key]; !ok && !u.Optional {
				return nil, fmt.Errorf("%s has no key %s", u.Ref, key)
			}
		}
	}
	return found, nil
}

func objectOf(record state.Object, known Object) (Object, error) {
	version := fmt.Sprintf("%s/%d", record.UID, record.Generation)
	if version == known.Version {
		return known, nil
	}
	if record.Kind == state.ObjectSecret {
		var s corev1.Secret
		err := json.Unmarshal(record.Manifest, &s)
		return Object{Version: version, Data: s.Data}, err
	}
	var c corev1.ConfigMap
	err := json.Unmarshal(record.Manifest, &c)
	o := Object{Version: version, Data: map[string][]byte{}, Binary: slices.Sorted(maps.Keys(c.BinaryData))}
	maps.Copy(o.Data, c.BinaryData)
	for key, value := range c.Data {
		o.Data[key] = []byte(value)
	}
	return o, err
}

// EnvFrom returns the variables of an envFrom entry, sorted by name.
func (in Inputs) EnvFrom(from corev1.EnvFromSource) (all []corev1.EnvVar) {
	o := in.Objects[envFromUse(from).String()]
	for _, key := range slices.Sorted(maps.Keys(o.Data)) {
		if _, binary := slices.BinarySearch(o.Binary, key); !binary {
			all = append(all, corev1.EnvVar{Name: from.Prefix + key, Value: string(o.Data[key])})
		}
	}
	return all
}

// Value returns the value of a configMapKeyRef or secretKeyRef, if there is one.
func (in Inputs) Value(from *corev1.EnvVarSource) (string, bool) {
	u := envUse(from)
	if len(u.Keys) == 0 {
		return "", false
	}
	value, ok := in.Objects[u.String()].Data[u.Keys[0]]
	return string(value), ok
}
