// Package claims decides which of a pod's volumes can move, and binds a claim on local storage to the copy of its data.
//
// The source and the node affinity of a PersistentVolume can't be changed, nor can the volume of a claim. So the PersistentVolume
// object is replaced under its own name, and the claim stays as it is:
//
//	Create     by an interim volume, an empty directory on the target. The kubelet needs something to mount, while the runtime
//	           wrapper gives the containers the copy. No other node can mount it, so the source can't get it by accident.
//	Activate   by the copy. The original becomes a released volume with another name.
//	Retire     in a cluster that the pod has left, by a volume that no node can mount. The original is released likewise.
//	Abort      by the original.
//
// The original is first saved in a ConfigMap, so any agent can continue after a crash between a deletion and a creation.
package claims

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// Part implements [kube.Part] for a pod's volumes.
type Part struct {
	client    client.Client
	namespace string
	dir       string // [shim.Dir]
}

// New returns a Part that saves its records in drover's namespace. The client must not cache.
func New(c client.Client, namespace string) *Part {
	return &Part{client: c, namespace: namespace, dir: shim.Dir}
}

func (p *Part) copyDir(move, claim string) string { return shim.ClaimDir(p.dir, move, claim) }

// interimDir stays while the copy does, because the kubelet uses it for as long as the Pod object exists. No claim's name has "_".
func (p *Part) interimDir(move, claim string) string {
	return filepath.Dir(p.copyDir(move, claim)) + "_interim"
}

// Begin does nothing: the source's claims don't change before the target needs them.
func (p *Part) Begin(context.Context, kube.Move) error { return nil }

// Create binds each copied claim to an interim volume on this node.
func (p *Part) Create(ctx context.Context, m kube.Move, _ *corev1.Pod) error {
	for _, c := range m.Claims {
		if !c.Copied {
			continue
		}
		if err := p.bindInterim(ctx, m, c); err != nil {
			return fmt.Errorf("preparing claim %s: %w", c.Name, err)
		}
	}
	return nil
}

func (p *Part) bindInterim(ctx context.Context, m kube.Move, c kube.Claim) error {
	r, err := p.record(ctx, m.ID, c.Name)
	if err == nil && r == nil {
		r, err = p.takeOver(ctx, m, c)
	}
	if err != nil {
		return err
	}
	dir := p.interimDir(m.ID, c.Name)
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := p.replace(ctx, r.volumeAt(interim, r.Hostname, dir), func(*corev1.PersistentVolume) bool { return true }); err != nil {
		return err
	}
	return p.awaitBound(ctx, r)
}

// takeOver checks a claim again, creates it if this cluster has none, and saves its volume.
func (p *Part) takeOver(ctx context.Context, m kube.Move, c kube.Claim) (*record, error) {
	var f kube.Findings
	at, err := p.checkCopied(ctx, m, c, &f)
	if err != nil {
		return nil, err
	}
	if len(f.Refusals) > 0 {
		return nil, fmt.Errorf("%s; %s", f.Refusals[0].Reason, f.Refusals[0].Fix)
	}
	if at.claim == nil {
		at.claim = newClaim(m, c)
		if err := p.client.Create(ctx, at.claim); err != nil {
			return nil, err
		}
	}
	r := &record{Move: m.ID, Hostname: at.hostname, Original: at.volume}
	if at.volume == nil {
		r.Original, r.New = newVolume(at.claim, c.Local.HostPath), true
	}
	return r, p.save(ctx, r)
}

// newClaim returns a claim for another cluster's data. It names its volume, so no provisioner acts on it and no other volume binds.
func newClaim(m kube.Move, c kube.Claim) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: m.Pod.Namespace, Name: c.Name, Labels: c.Local.Labels, Annotations: map[string]string{annotation.Move: m.ID},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: c.Local.AccessModes, StorageClassName: &c.Local.StorageClass, VolumeName: "drover-" + digest(m.ID, c.Name),
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: c.Local.Size}},
		},
	}
}

// Activate binds each claim to its copy.
func (p *Part) Activate(ctx context.Context, m kube.Move) error {
	return p.eachRecord(ctx, m, func(r *record) error {
		return p.commit(ctx, r, r.volumeAt(copied, r.Hostname, p.copyDir(m.ID, r.claim().Name)))
	})
}

// Retire makes the claims that a pod leaves behind in this cluster unusable. A pod that names one stays Pending, and gets neither
// old data nor an empty volume.
func (p *Part) Retire(ctx context.Context, m kube.Move) error {
	if !m.CrossesClusters() {
		return nil
	}
	for _, c := range m.Claims {
		if c.Local == nil {
			continue
		}
		pv, err := find[corev1.PersistentVolume](ctx, p.client, "", c.Local.VolumeName)
		if err == nil && pv != nil && pv.UID == c.Local.VolumeUID && pv.Spec.ClaimRef != nil {
			err = p.save(ctx, &record{Move: m.ID, Original: pv})
		}
		if err != nil {
			return fmt.Errorf("retaining the volume of claim %s: %w", c.Name, err)
		}
	}
	return p.eachRecord(ctx, m, func(r *record) error {
		return p.commit(ctx, r, r.volumeAt(movedAway, noHostname, p.interimDir(m.ID, r.claim().Name)))
	})
}

// commit retains the original volume, and replaces it for good.
func (p *Part) commit(ctx context.Context, r *record, pv *corev1.PersistentVolume) error {
	if !r.New && roleOf(r.Original) != movedAway {
		if err := client.IgnoreAlreadyExists(p.client.Create(ctx, r.retained())); err != nil {
			return err
		}
	}
	// When this is repeated, a later move may have taken the volume over.
	err := p.replace(ctx, pv, func(now *corev1.PersistentVolume) bool {
		return r.owns(now) || now.UID == r.Original.UID || roleOf(now) == ""
	})
	if err != nil {
		return err
	}
	if err := p.awaitBound(ctx, r); err != nil {
		return err
	}
	return p.forget(ctx, r)
}

// Abort puts the original volumes back, even if the target is down. It leaves the records to Discard, because Create may still be
// running on the target.
func (p *Part) Abort(ctx context.Context, m kube.Move) error {
	return p.eachRecord(ctx, m, func(r *record) error { return p.restore(ctx, r) })
}

// Discard puts the original volumes back, and removes the claims that Create has made.
func (p *Part) Discard(ctx context.Context, m kube.Move) error {
	err := p.eachRecord(ctx, m, func(r *record) error {
		if err := p.restore(ctx, r); err != nil {
			return err
		}
		dir := p.interimDir(m.ID, r.claim().Name)
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		_ = os.Remove(filepath.Dir(dir)) // unless the driver has yet to remove a copy
		return p.forget(ctx, r)
	})
	for _, c := range m.Claims {
		if c.Copied && m.CrossesClusters() && validName(c.Name) {
			err = errors.Join(err, p.removeNewClaim(ctx, m, c.Name))
		}
	}
	return err
}

func (p *Part) removeNewClaim(ctx context.Context, m kube.Move, name string) error {
	claim, err := find[corev1.PersistentVolumeClaim](ctx, p.client, m.Pod.Namespace, name)
	if claim == nil || claim.Annotations[annotation.Move] != m.ID {
		return err
	}
	return client.IgnoreNotFound(p.client.Delete(ctx, claim, client.Preconditions{UID: &claim.UID}))
}

func (p *Part) restore(ctx context.Context, r *record) error {
	if r.New {
		return p.remove(ctx, r.Original.Name, r)
	}
	pv := r.Original.DeepCopy()
	pv.UID, pv.ResourceVersion, pv.Status = "", "", corev1.PersistentVolumeStatus{}
	claim, err := p.liveClaim(ctx, r)
	if err != nil {
		return err
	}
	if claim == nil { // the volume would be released at once, and its provisioner would delete the data
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	}
	if err := p.put(ctx, pv, r.Move, r.owns); err != nil {
		return err
	}
	return p.awaitBound(ctx, r)
}

// find returns an object, or nil if there is none.
func find[T any, P interface {
	*T
	client.Object
}](ctx context.Context, c client.Reader, namespace, name string) (*T, error) {
	object := new(T)
	if err := c.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, P(object)); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return object, nil
}
