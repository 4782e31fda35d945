package claims

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/component-helpers/storage/volume"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const useMovable = "use an emptyDir, a claim on a local volume, or a ReadWriteMany claim"

// Plan refuses the volumes that can't move, and sets m.Claims.
func (p *Part) Plan(ctx context.Context, m *kube.Move) (kube.Findings, error) {
	f := checkTypes(m.Pod)
	m.Claims = nil
	for _, v := range m.Pod.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		c := kube.Claim{Volume: v.Name, Name: v.PersistentVolumeClaim.ClaimName}
		if err := p.planClaim(ctx, *m, &c, &f); err != nil {
			return f, fmt.Errorf("checking claim %s: %w", c.Name, err)
		}
		m.Claims = append(m.Claims, c)
	}
	return f, nil
}

// checkTypes refuses all volumes but claims and those that the kubelet fills itself.
func checkTypes(pod *corev1.Pod) (f kube.Findings) {
	for _, v := range pod.Spec.Volumes {
		switch kind := typeOf(v.VolumeSource); kind {
		case "configMap", "secret", "downwardAPI", "projected", "persistentVolumeClaim":
		case "emptyDir":
			if strings.HasPrefix(string(v.EmptyDir.Medium), string(corev1.StorageMediumHugePages)) {
				f.Refuse(fmt.Sprintf("volume %s is an emptyDir on huge pages, which can't be copied", v.Name), "use the medium Memory")
			}
		case "hostPath":
			f.Refuse(fmt.Sprintf("volume %s is the hostPath %s, which belongs to the node", v.Name, v.HostPath.Path), useMovable)
		case "ephemeral":
			f.Refuse(fmt.Sprintf("volume %s is a generic ephemeral volume, which is deleted with its Pod object", v.Name), useMovable)
		case "csi":
			f.Refuse(fmt.Sprintf("volume %s is an inline CSI volume of the driver %s, which can't move", v.Name, v.CSI.Driver), useMovable)
		default:
			f.Refuse(fmt.Sprintf("volume %s is of type %s, which can't move", v.Name, kind), useMovable)
		}
	}
	return f
}

// typeOf returns the name of the field that is set. It works for types that Kubernetes adds later, too.
func typeOf[S corev1.VolumeSource | corev1.PersistentVolumeSource](source S) string {
	var fields map[string]json.RawMessage
	data, err := json.Marshal(source)
	if err != nil || json.Unmarshal(data, &fields) != nil || len(fields) == 0 {
		return "unknown"
	}
	return strings.Join(slices.Sorted(maps.Keys(fields)), " and ")
}

func (p *Part) planClaim(ctx context.Context, m kube.Move, c *kube.Claim, f *kube.Findings) error {
	b, err := p.lookUp(ctx, m.Pod.Namespace, c.Name)
	if err != nil || !b.usable(m.Source.Cluster, f) {
		return err
	}
	pv := b.volume
	shared, err := p.isShared(ctx, pv)
	switch {
	case err != nil:
		return err
	case pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == corev1.PersistentVolumeBlock:
		f.Refuse(fmt.Sprintf("claim %s is a block volume, which can't move", c.Name), "use volumeMode: Filesystem")
	case shared:
		c.Storage = storageOf(pv)
		if isDirectory(pv) {
			f.Warnings = append(f.Warnings, fmt.Sprintf(
				"claim %s is not copied, because its volume %s is declared as shared: %s must be the same storage on both nodes", c.Name, pv.Name, pathOf(pv)))
		}
	case isDirectory(pv) && pv.Spec.NodeAffinity == nil:
		f.Refuse(fmt.Sprintf("claim %s is on the hostPath volume %s, which names no node", c.Name, pv.Name),
			"give the volume a nodeAffinity to have it copied, or the access mode ReadWriteMany if all nodes share it")
	case isDirectory(pv):
		c.Copied, c.Local = true, &kube.LocalClaim{
			Size: *b.claim.Spec.Resources.Requests.Storage(), AccessModes: b.claim.Spec.AccessModes, StorageClass: pv.Spec.StorageClassName,
			Labels: b.claim.Labels, HostPath: pv.Spec.HostPath != nil, VolumeName: pv.Name, VolumeUID: pv.UID,
		}
		if pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
			f.Warnings = append(f.Warnings, fmt.Sprintf(
				"claim %s loses the reclaim policy %s: its copy and its old volume are retained until an administrator deletes them",
				c.Name, pv.Spec.PersistentVolumeReclaimPolicy))
		}
		return p.checkSoleUser(ctx, m, c.Name, f)
	default:
		kind := typeOf(pv.Spec.PersistentVolumeSource)
		if pv.Spec.CSI != nil {
			kind = "CSI driver " + pv.Spec.CSI.Driver
		}
		f.Refuse(fmt.Sprintf("claim %s is on the volume %s (%s), which only one node can attach at a time", c.Name, pv.Name, kind), useMovable)
	}
	return nil
}

// binding is a claim and its volume. Either may be nil.
type binding struct {
	name   string
	claim  *corev1.PersistentVolumeClaim
	volume *corev1.PersistentVolume
}

func (p *Part) lookUp(ctx context.Context, namespace, name string) (b binding, err error) {
	b.name = name
	if b.claim, err = find[corev1.PersistentVolumeClaim](ctx, p.client, namespace, name); b.claim == nil || b.claim.Spec.VolumeName == "" {
		return b, err
	}
	pv, err := find[corev1.PersistentVolume](ctx, p.client, "", b.claim.Spec.VolumeName)
	if pv != nil && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID == b.claim.UID { // a claim can name any volume
		b.volume = pv
	}
	return b, err
}

// usable reports whether the claim is bound and at rest, and refuses it if not.
func (b binding) usable(cluster string, f *kube.Findings) bool {
	switch {
	case b.volume == nil:
		f.Refuse(fmt.Sprintf("cluster %s has no bound claim %s", cluster, b.name), "bind a claim of that name to the pod's storage")
	case b.claim.DeletionTimestamp != nil || b.volume.DeletionTimestamp != nil:
		f.Refuse(fmt.Sprintf("claim %s or its volume is being deleted in cluster %s", b.name, cluster), "if a move has just ended, try again")
	case roleOf(b.volume) == interim || roleOf(b.volume) == replacing:
		f.Refuse(fmt.Sprintf("claim %s is still in use by the move %s", b.name, b.volume.Annotations[annotation.Move]), "wait until that move has ended")
	default:
		return true
	}
	return false
}

func isDirectory(pv *corev1.PersistentVolume) bool {
	return pv.Spec.Local != nil || pv.Spec.HostPath != nil
}

func pathOf(pv *corev1.PersistentVolume) string {
	if pv.Spec.Local != nil {
		return pv.Spec.Local.Path
	}
	return pv.Spec.HostPath.Path
}

// isShared reports whether several nodes can mount a volume at once. A directory of a single node can't, whatever its access modes.
func (p *Part) isShared(ctx context.Context, pv *corev1.PersistentVolume) (bool, error) {
	if !slices.Contains(pv.Spec.AccessModes, corev1.ReadWriteMany) && !slices.Contains(pv.Spec.AccessModes, corev1.ReadOnlyMany) {
		return false, nil
	}
	if !isDirectory(pv) || pv.Spec.NodeAffinity == nil {
		return true, nil
	}
	var nodes corev1.NodeList
	if err := p.client.List(ctx, &nodes); err != nil {
		return false, err
	}
	return len(slices.DeleteFunc(nodes.Items, func(n corev1.Node) bool { return volume.CheckNodeAffinity(pv, n.Labels) != nil })) > 1, nil
}

// storageOf returns a digest of where a volume's data is. It leaves out what differs between clusters, such as the names of Secrets.
func storageOf(pv *corev1.PersistentVolume) string {
	switch s := pv.Spec; {
	case isDirectory(pv):
		return digest("directory", pathOf(pv))
	case s.NFS != nil:
		return digest("nfs", s.NFS.Server, s.NFS.Path)
	case s.CSI != nil:
		// Some drivers take the address from the attributes, and any text as the handle.
		attributes := maps.Clone(s.CSI.VolumeAttributes)
		maps.DeleteFunc(attributes, func(key, _ string) bool {
			return strings.Contains(key, "k8s.io/") || strings.Contains(key, "kubernetes.io/")
		})
		return digest("csi", s.CSI.Driver, s.CSI.VolumeHandle, fmt.Sprintf("%q", attributes))
	}
	return digest(pv.Spec.PersistentVolumeSource.String())
}

// checkSoleUser refuses a claim that is to be copied if another pod uses it, or the pod has it twice.
func (p *Part) checkSoleUser(ctx context.Context, m kube.Move, claim string, f *kube.Findings) error {
	uses := func(pod *corev1.Pod) (n int) {
		for _, v := range pod.Spec.Volumes {
			if v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim {
				n++
			}
		}
		return n
	}
	if uses(m.Pod) > 1 {
		f.Refuse(fmt.Sprintf("the pod has claim %s in several volumes", claim), "use one volume with several volumeMounts")
	}
	var pods corev1.PodList
	if err := p.client.List(ctx, &pods, client.InNamespace(m.Pod.Namespace)); err != nil {
		return err
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		former := pod.DeletionTimestamp != nil && pod.Status.PodIP == m.Addr.String() // its own Pod object from before an earlier move
		if pod.UID != m.Pod.UID && !ended && !former && uses(pod) > 0 {
			f.Refuse(fmt.Sprintf("claim %s is on local storage, and the pod %s uses it too", claim, pod.Name), "delete that pod, or use ReadWriteMany storage")
		}
	}
	return nil
}

// Check checks the pod's volumes against this cluster. It trusts nothing in m.Pod and m.Claims.
func (p *Part) Check(ctx context.Context, m kube.Move) (kube.Findings, error) {
	f := checkTypes(m.Pod)
	if !describes(m.Claims, m.Pod) {
		f.Refuse("the source's list of claims doesn't match the pod's volumes", "run the same version of drover on both nodes")
		return f, nil
	}
	for _, c := range m.Claims {
		var err error
		if c.Copied {
			_, err = p.checkCopied(ctx, m, c, &f)
		} else {
			err = p.checkShared(ctx, m, c, &f)
		}
		if err != nil {
			return f, fmt.Errorf("checking claim %s: %w", c.Name, err)
		}
	}
	return f, nil
}

func validName(claim string) bool { return len(validation.IsDNS1123Subdomain(claim)) == 0 }

// describes reports whether claims are exactly those of the pod.
func describes(claims []kube.Claim, pod *corev1.Pod) bool {
	volumes := slices.DeleteFunc(slices.Clone(pod.Spec.Volumes), func(v corev1.Volume) bool { return v.PersistentVolumeClaim == nil })
	return slices.EqualFunc(claims, volumes, func(c kube.Claim, v corev1.Volume) bool {
		return c.Volume == v.Name && c.Name == v.PersistentVolumeClaim.ClaimName && validName(c.Name) && c.Copied == (c.Local != nil)
	})
}

func (p *Part) nodeLabels(ctx context.Context, name string) (map[string]string, error) {
	var node corev1.Node
	err := p.client.Get(ctx, client.ObjectKey{Name: name}, &node)
	return node.Labels, err
}

func (p *Part) checkShared(ctx context.Context, m kube.Move, c kube.Claim, f *kube.Findings) error {
	b, err := p.lookUp(ctx, m.Pod.Namespace, c.Name)
	if err != nil || !b.usable(m.Target.Cluster, f) {
		return err
	}
	shared, err := p.isShared(ctx, b.volume)
	if err != nil {
		return err
	}
	labels, err := p.nodeLabels(ctx, m.Target.Node)
	switch {
	case err != nil:
		return err
	case !shared || storageOf(b.volume) != c.Storage:
		f.Refuse(fmt.Sprintf("claim %s doesn't lead to the same shared storage in cluster %s", c.Name, m.Target.Cluster),
			"bind it to a ReadWriteMany volume with the same source")
	case volume.CheckNodeAffinity(b.volume, labels) != nil:
		f.Refuse(fmt.Sprintf("the volume %s of claim %s can't be mounted on node %s", b.volume.Name, c.Name, m.Target.Node),
			"choose a node that matches its nodeAffinity")
	}
	return nil
}

// landing is what the target has for a claim that is copied. Without a volume, the claim is new.
type landing struct {
	binding
	hostname string
}

func (p *Part) checkCopied(ctx context.Context, m kube.Move, c kube.Claim, f *kube.Findings) (at landing, err error) {
	if c.Local == nil || !validName(c.Name) {
		return at, fmt.Errorf("the source has not described claim %.253q", c.Name)
	}
	labels, err := p.nodeLabels(ctx, m.Target.Node)
	if err != nil {
		return at, err
	}
	if at.hostname = labels[corev1.LabelHostname]; at.hostname == "" {
		f.Refuse(fmt.Sprintf("node %s lacks the label %s, which the volume of claim %s needs", m.Target.Node, corev1.LabelHostname, c.Name), "add the label")
	}
	if at.binding, err = p.lookUp(ctx, m.Pod.Namespace, c.Name); err != nil {
		return at, err
	}
	wanted := newClaim(m, c)
	switch {
	case !m.CrossesClusters():
		if at.usable(m.Target.Cluster, f) && (at.volume.UID != c.Local.VolumeUID || !isDirectory(at.volume)) {
			f.Refuse(fmt.Sprintf("the volume of claim %s has changed since the move was planned", c.Name), "try again")
		}
	case at.claim == nil:
		if err := p.client.Create(ctx, wanted, client.DryRunAll); err != nil {
			f.Refuse(fmt.Sprintf("cluster %s doesn't accept claim %s: %v", m.Target.Cluster, c.Name, err), "check the namespace's storage quota and policies")
		}
	case at.volume == nil && at.claim.Spec.VolumeName == wanted.Spec.VolumeName: // an interrupted Create has made it
	case at.volume != nil && roleOf(at.volume) == movedAway:
		at.usable(m.Target.Cluster, f)
	default:
		f.Refuse(fmt.Sprintf("cluster %s has a claim %s of its own, which the copy would replace", m.Target.Cluster, c.Name),
			"delete that claim if you don't need its data")
	}
	return at, p.checkSoleUser(ctx, m, c.Name, f)
}
