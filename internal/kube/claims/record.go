package claims

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const (
	// recordLabel has the ID of the move on the ConfigMap of a record.
	recordLabel = "drover.dev/claim-of-move"
	recordKey   = "record.json"
	// roleLabel has the role of a PersistentVolume that drover has created or is about to delete.
	roleLabel = "drover.dev/volume"
	// gidAnnotation gives the pods that mount a volume a supplemental group.
	gidAnnotation = "pv.beta.kubernetes.io/gid"
	// noHostname matches no node: a host name has no "_".
	noHostname = "moved_to_another_cluster"
)

type role string

const (
	replacing role = "replacing"
	interim   role = "interim"
	copied    role = "copy"
	retained  role = "retained"
	movedAway role = "moved-away"
)

func roleOf(pv *corev1.PersistentVolume) role { return role(pv.Labels[roleLabel]) }

// A record is all that is needed to finish or undo the replacement of one claim's volume.
type record struct {
	Move string `json:"move"`
	// Hostname is the target node's label kubernetes.io/hostname.
	Hostname string `json:"hostname,omitempty"`
	// Original is the claim's volume before the move. If New, there was none, and it is only a template.
	Original *corev1.PersistentVolume `json:"original"`
	New      bool                     `json:"new,omitempty"`
}

func (r *record) claim() *corev1.ObjectReference { return r.Original.Spec.ClaimRef }

func (r *record) owns(pv *corev1.PersistentVolume) bool {
	return pv.Annotations[annotation.Move] == r.Move
}

// derive returns a volume like the original, but without the metadata by which a provisioner or a GitOps tool would delete it.
func (r *record) derive(as role) *corev1.PersistentVolume {
	pv := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: r.Original.Name, Labels: map[string]string{roleLabel: string(as)}, Annotations: map[string]string{annotation.Move: r.Move},
		},
		Spec: *r.Original.Spec.DeepCopy(),
	}
	if gid, ok := r.Original.Annotations[gidAnnotation]; ok {
		pv.Annotations[gidAnnotation] = gid
	}
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	return pv
}

// volumeAt returns the claim's volume as a directory of one node. The type stays: a kubelet would take a volume of another type for
// a second one, and could give it to a container that restarts.
func (r *record) volumeAt(as role, hostname, dir string) *corev1.PersistentVolume {
	pv := r.derive(as)
	pv.Spec.MountOptions, pv.Spec.PersistentVolumeSource = nil, directory(dir, pv.Spec.HostPath != nil)
	// By label, because the scheduler and the kubelet ignore matchFields in a volume's affinity.
	pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
		MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{hostname}}},
	}}}}
	return pv
}

func directory(dir string, hostPath bool) corev1.PersistentVolumeSource {
	if hostPath {
		return corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: dir, Type: new(corev1.HostPathDirectory)}}
	}
	return corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: dir}}
}

// retained returns the original under another name. It refers to a claim UID that never exists, so it is Released and nothing binds it.
func (r *record) retained() *corev1.PersistentVolume {
	pv := r.derive(retained)
	pv.Name = strings.TrimRight(pv.Name[:min(len(pv.Name), 200)], ".-") + "-" + digest(r.Move, r.claim().Name)[:10]
	pv.Spec.ClaimRef.UID, pv.Spec.ClaimRef.ResourceVersion = types.UID("before-"+r.Move), ""
	return pv
}

// newVolume returns the template of the volume for a claim that [newClaim] has made.
func newVolume(claim *corev1.PersistentVolumeClaim, hostPath bool) *corev1.PersistentVolume {
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: claim.Spec.VolumeName}, Spec: corev1.PersistentVolumeSpec{
		Capacity: claim.Spec.Resources.Requests, AccessModes: claim.Spec.AccessModes, PersistentVolumeSource: directory("", hostPath),
		ClaimRef: &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
	}}
	if class := claim.Spec.StorageClassName; class != nil {
		pv.Spec.StorageClassName = *class
	}
	return pv
}

func digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:16])
}

func (p *Part) recordMeta(move, claim string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: p.namespace, Name: "claim-" + digest(move, claim), Labels: map[string]string{recordLabel: move}}
}

// save stores a record, unless there is one: the volume may have changed since.
func (p *Part) save(ctx context.Context, r *record) error {
	r.Original.ManagedFields = nil
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	stored := &corev1.ConfigMap{ObjectMeta: p.recordMeta(r.Move, r.claim().Name), Data: map[string]string{recordKey: string(data)}}
	return client.IgnoreAlreadyExists(p.client.Create(ctx, stored))
}

func (p *Part) forget(ctx context.Context, r *record) error {
	return client.IgnoreNotFound(p.client.Delete(ctx, &corev1.ConfigMap{ObjectMeta: p.recordMeta(r.Move, r.claim().Name)}))
}

// record returns the record of a claim, or nil.
func (p *Part) record(ctx context.Context, move, claim string) (*record, error) {
	stored, err := find[corev1.ConfigMap](ctx, p.client, p.namespace, p.recordMeta(move, claim).Name)
	if stored == nil {
		return nil, err
	}
	return decodeRecord(stored)
}

func decodeRecord(stored *corev1.ConfigMap) (*record, error) {
	var r record
	err := json.Unmarshal([]byte(stored.Data[recordKey]), &r)
	if err == nil && (r.Original == nil || r.claim() == nil) {
		err = errors.New("it has no bound volume")
	}
	if err != nil {
		return nil, fmt.Errorf("reading the ConfigMap %s/%s: %w", stored.Namespace, stored.Name, err)
	}
	return &r, nil
}

// eachRecord calls do for all records of a move, even if it fails for some.
func (p *Part) eachRecord(ctx context.Context, m kube.Move, do func(*record) error) error {
	if !slices.ContainsFunc(m.Claims, func(c kube.Claim) bool { return c.Copied }) {
		return nil
	}
	var stored corev1.ConfigMapList
	if err := p.client.List(ctx, &stored, client.InNamespace(p.namespace), client.MatchingLabels{recordLabel: m.ID}); err != nil {
		return fmt.Errorf("listing the saved volumes: %w", err)
	}
	var errs []error
	for i := range stored.Items {
		r, err := decodeRecord(&stored.Items[i])
		if err != nil {
			errs = append(errs, err)
		} else if err := do(r); err != nil {
			errs = append(errs, fmt.Errorf("replacing the volume %s of claim %s: %w", r.Original.Name, r.claim().Name, err))
		}
	}
	return errors.Join(errs...)
}
