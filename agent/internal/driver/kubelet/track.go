package kubelet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// Track ties a UID of the mesh to a Pod object that runs here under the wrapper. It does not affect the pod.
func (d *Driver) Track(uid string, pod *corev1.Pod) error {
	if err := shim.CheckNames(uid, string(pod.UID)); err != nil {
		return err
	}
	d.records.Lock()
	defer d.records.Unlock()
	c, err := d.store.CopyOf(string(pod.UID))
	if err != nil {
		return err
	}
	l, err := d.withContainers(c, string(pod.UID))
	_, alive := l.sandbox.State()
	switch {
	case err != nil:
		return err
	case l.sandbox.ID == "":
		return fmt.Errorf("pod %s/%s doesn't run under drover's runtime on this node: create it with runtimeClassName: %s", pod.Namespace, pod.Name, annotation.RuntimeClass)
	case !alive || l.Phase == shim.Left:
		return fmt.Errorf("pod %s/%s is not running on this node", pod.Namespace, pod.Name)
	case l.UID == uid && l.replaced():
		return fmt.Errorf("pod %s/%s has just started afresh, and the mesh still has its earlier address: try again", pod.Namespace, pod.Name)
	case l.UID == uid:
		return d.tie(l.Copy)
	case l.UID != "" && !l.replaced():
		return fmt.Errorf("pod %s/%s has the UID %s in the mesh, not %s", pod.Namespace, pod.Name, l.UID, uid)
	}
	if l.Key == "" {
		l.Copy = shim.Copy{Key: "pod." + l.pod, Phase: shim.Running, Namespace: pod.Namespace, Name: pod.Name}
	}
	l.UID, l.MeshName, l.Epoch, l.Sandbox = uid, "", 1, l.sandbox.ID
	if err := describe(&l.Copy, pod); err != nil {
		return err
	}
	if err := d.tie(l.Copy); err != nil {
		return err
	}
	if err := d.store.SaveCopy(l.Copy); err != nil {
		return err
	}
	return d.store.Bind(l.Copy, l.pod)
}

// tie makes c the local copy of its pod of the mesh, unless that has another.
func (d *Driver) tie(c shim.Copy) error {
	link := d.store.Path("uids", c.UID)
	if key, err := os.Readlink(link); err == nil && key == c.Key {
		return nil
	}
	if other, err := d.present(c.UID); err == nil {
		return fmt.Errorf("this node still has an earlier copy of the pod, %s/%s", other.Namespace, other.Name)
	} else if !errors.Is(err, driver.ErrNotFound) {
		return err
	}
	if err := os.RemoveAll(link); err != nil {
		return err
	}
	return shim.Link(link, c.Key)
}

// Untrack undoes Track for a pod that stays, or whose sandbox has ended. The files that a pod has brought stay until [Driver.Sweep]
// finds its Pod object gone.
func (d *Driver) Untrack(uid string) error {
	d.records.Lock()
	defer d.records.Unlock()
	l, err := d.find(uid)
	switch {
	case shim.CheckNames(uid) != nil:
		return nil
	case err != nil:
		err = ignoreNotFound(err)
	case l.Phase == shim.Arriving:
		return fmt.Errorf("pod %s/%s is still arriving", l.Namespace, l.Name)
	case l.Phase == shim.Left:
	case l.Move == "":
		if err = os.RemoveAll(d.store.Path("pods", l.pod, "copy")); err == nil {
			err = durable.SyncDir(d.store.Path("pods", l.pod)) // a link without its copy would mean that the pod has left
		}
		if err == nil || shim.Missing(err) {
			err = os.RemoveAll(d.store.CopyPath(l.Copy))
		}
	default:
		l.UID, l.Phase = "", shim.Running
		err = d.store.SaveCopy(l.Copy)
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(d.store.Path("uids", uid))
}

// UIDOf returns the UID in the mesh of a Pod object that is tracked, or was created for a move.
func (d *Driver) UIDOf(pod types.UID) (uid string, ok bool) {
	if shim.CheckNames(string(pod)) != nil {
		return "", false
	}
	c, err := d.store.CopyOf(string(pod))
	if err != nil || c.UID == "" || c.Phase == shim.Left {
		return "", false
	}
	sandbox, _ := d.store.Container(string(pod), shim.Sandbox)
	if (local{Copy: c, sandbox: sandbox}).replaced() {
		return "", false
	}
	return c.UID, true
}

// ObjectOf identifies the Pod object of a pod's local copy. pod is empty until the kubelet has begun to start it.
func (d *Driver) ObjectOf(uid string) (namespace, name string, pod types.UID, err error) {
	l, err := d.find(uid)
	return l.Namespace, l.Name, types.UID(l.pod), err
}

// Sandbox returns the path of a pod's network namespace. The error is [driver.ErrNotFound] if the pod has no sandbox yet, or if that
// has ended.
func (d *Driver) Sandbox(uid string) (netns string, err error) {
	l, err := d.find(uid)
	if err != nil {
		return "", err
	}
	if l.sandboxPid() == 0 {
		return "", fmt.Errorf("pod %s/%s has no sandbox: %w", l.Namespace, l.Name, driver.ErrNotFound)
	}
	if l.sandbox.NetNS == "" {
		return "", fmt.Errorf("pod %s/%s has no network of its own", l.Namespace, l.Name)
	}
	return l.sandbox.NetNS, nil
}

// Native reports whether a pod's local copy has started here from its image, with an address from the cluster's CNI.
func (d *Driver) Native(uid string) bool {
	l, err := d.find(uid)
	return err == nil && l.Phase != shim.Arriving && !l.sandbox.Placeholder && l.sandbox.ID != ""
}

// Protect keeps the kubelet from stopping a pod that is about to leave, and from starting anything in it.
func (d *Driver) Protect(m kube.Move) error {
	return d.change(m.UID, func(l *local) error {
		if l.Phase == shim.Arriving {
			return fmt.Errorf("pod %s/%s is still arriving", l.Namespace, l.Name)
		}
		l.Phase = shim.Protected
		return l.update(m)
	})
}

// Unprotect gives a pod back to the kubelet, after it has stayed or arrived.
func (d *Driver) Unprotect(uid string) error {
	var arrived local
	err := d.change(uid, func(l *local) error {
		if l.Phase == shim.Arriving {
			// Ending placeholders that still wait would start the pod from its images. A reboot leaves no sign of a restore.
			if ended := len(l.containers) > 0 && l.sandboxPid() == 0; !ended && !l.Ran && !l.restored() {
				return fmt.Errorf("pod %s/%s has not been restored", l.Namespace, l.Name)
			}
			l.Ran, l.Sandbox = true, l.sandbox.ID
		}
		l.Phase, arrived = shim.Running, *l
		return nil
	})
	if err != nil {
		return ignoreNotFound(err)
	}
	for _, c := range arrived.lasting() { // a placeholder whose container has died at its first moment must not pass for it
		err = errors.Join(err, dismiss(c))
	}
	return errors.Join(err, os.RemoveAll(d.store.CopyPath(arrived.Copy, logsDir)))
}

// dismiss ends a placeholder under which no container runs.
func dismiss(c shim.Container) error {
	if err := c.Send(shim.Order{Exit: new(128 + int(unix.SIGKILL))}); !errors.Is(err, shim.ErrNoMonitor) {
		return err
	}
	return nil
}

// restored reports whether CRIU has restored the containers of an arriving pod in its present sandbox.
func (l local) restored() bool {
	_, err := os.Stat(l.sandbox.RunFile(restoredFile))
	return err == nil && l.sandbox.ID != ""
}

// Expect tells the wrapper and the CNI plugin that the Pod object of a move will be created here.
func (d *Driver) Expect(m kube.Move) error {
	if m.Pod == nil || !m.Addr.Is4() {
		return fmt.Errorf("migration %.80q has no pod with an IPv4 address", m.ID)
	}
	if err := shim.CheckNames(m.ID, m.UID, m.Pod.Namespace, m.TargetName); err != nil {
		return err
	}
	d.records.Lock()
	defer d.records.Unlock()
	if c, err := d.store.Copy(shim.MoveKey(m.ID)); err == nil && c.Phase == shim.Left {
		return fmt.Errorf("the pod of migration %s is being removed from this node", m.ID)
	} else if !shim.Missing(err) {
		return err
	}
	c := shim.Copy{Key: shim.MoveKey(m.ID), Phase: shim.Arriving, UID: m.UID, Namespace: m.Pod.Namespace, Name: m.TargetName, Move: m.ID, Addr: m.Addr}
	if err := describe(&c, m.Pod); err != nil {
		return err
	}
	for i, v := range c.Volumes {
		if claim, ok := copiedClaim(m, v.Name); ok {
			if err := shim.CheckNames(claim); err != nil {
				return err
			}
			c.Volumes[i] = shim.Volume{Name: v.Name, Kind: shim.Claim, Dir: shim.ClaimDir(string(d.store), m.ID, claim), Received: true}
		} else if v.Kind == shim.Disk {
			c.Volumes[i].Dir, c.Volumes[i].Received = d.store.CopyPath(c, volumesDir, v.Name, "data"), true
		}
	}
	return d.store.SaveCopy(c)
}

// Assign makes the pod that a move is expected to bring the local copy of its pod of the mesh.
func (d *Driver) Assign(m kube.Move) error {
	d.records.Lock()
	defer d.records.Unlock()
	c, err := d.store.Copy(shim.MoveKey(m.ID))
	if err != nil || c.UID != m.UID || c.Phase == shim.Left {
		return errors.Join(fmt.Errorf("no pod is expected for migration %.80q", m.ID), err)
	}
	return d.tie(c)
}

// awaitInterval is how often Await looks at the wrapper's records.
const awaitInterval = 10 * time.Millisecond

// Await waits until the kubelet has created the sandbox and the placeholders of an expected pod.
func (d *Driver) Await(ctx context.Context, m kube.Move) error {
	tick := time.NewTicker(awaitInterval)
	defer tick.Stop()
	for {
		l, err := d.load(shim.MoveKey(m.ID))
		if err != nil {
			return fmt.Errorf("no pod is expected for migration %.80q: %w", m.ID, err)
		}
		missing, err := l.missing()
		if err != nil {
			return err
		}
		if missing == "" {
			l.clearSubPaths()
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for the kubelet to start %s of pod %s/%s: %w", missing, l.Namespace, l.Name, context.Cause(ctx))
		}
	}
}

// missing names what the kubelet has yet to create for an arriving pod, or returns "".
func (l local) missing() (string, error) {
	if l.Phase == shim.Left {
		return "", fmt.Errorf("pod %s/%s has been removed from this node", l.Namespace, l.Name)
	}
	if l.sandboxPid() == 0 && len(l.containers) == 0 {
		return "the sandbox", nil
	}
	if l.sandboxPid() == 0 {
		return "", fmt.Errorf("the sandbox of pod %s/%s has ended", l.Namespace, l.Name)
	}
	for _, m := range l.Members {
		c, created := l.containers[m.Name]
		if !created {
			return "container " + m.Name, nil
		}
		if m.Once {
			continue
		}
		if err := c.Send(shim.Order{}); err != nil {
			return "", fmt.Errorf("container %s of pod %s/%s: %w", m.Name, l.Namespace, l.Name, err)
		}
		if _, err := os.Stat(c.RunFile(shim.StartedFile)); err != nil {
			return "container " + m.Name, nil
		}
	}
	return "", nil
}

// Unexpect removes the pod of a move that was never assigned.
func (d *Driver) Unexpect(id string) error {
	l, err := d.leave(func() (local, error) { return d.load(shim.MoveKey(id)) })
	if shim.Missing(err) {
		return nil
	}
	if err == nil {
		err = l.kill(context.Background())
	}
	if err != nil {
		return err
	}
	return d.discard(l.Copy)
}

// Disturbed reports whether the kubelet has tried to stop a pod while it was arriving.
func (d *Driver) Disturbed(uid string) bool {
	l, err := d.find(uid)
	if err == nil {
		_, err = os.Stat(d.store.DisturbedFile(l.Copy))
	}
	return err == nil
}
