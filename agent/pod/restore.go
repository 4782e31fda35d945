package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/internal/runc"
)

// Restore holds what is needed to restore a pod.
type Restore struct {
	UID        string
	Containers []ContainerRestore // the containers that had a process, in Spec order
	Memory     map[string]string  // as in Checkpoint
}

// ContainerRestore holds what is needed to restore one container.
type ContainerRestore struct {
	Name       string
	Command    []string          // starts the container's monitor; the caller appends the restore options
	Env        []string          // environment for Command
	MonitorPid string            // file that holds the monitor's PID once Command has exited
	Config     string            // the container's OCI configuration
	CRIUConfig string            // file of CRIU options that the runtime passes on
	Gate       string            // path in the container's bundle for a script that CRIU runs
	Freezer    Freezer           // the cgroup in which the whole restore runs
	RuntimeLog string            // runc's log, one JSON object per line
	Root       string            // its root file system
	Bound      string            // where runc bind-mounts Root for CRIU
	ReadOnly   []string          // paths below /proc that must be read-only
	Mounts     map[string]string // mounts that runc doesn't know: name in the images -> source on this node
}

// Restore prepares to restore a pod that was dumped elsewhere, and returns what the restore needs. It first removes
// what an earlier attempt left, except the logs. Nothing runs yet. The containers have no limits until Settle.
func (r *Runtime) Restore(ctx context.Context, s Spec, record Record) (Restore, error) {
	if err := r.prepare(ctx, &s); err != nil {
		return Restore{}, fmt.Errorf("restoring pod %s: %w", s.Name, err)
	}
	out := Restore{UID: s.UID, Memory: r.memory(s)}
	for _, history := range record.Containers {
		if s.container(history.Name).Name == "" {
			return Restore{}, fmt.Errorf("restoring pod %s: it has no container %q", s.Name, history.Name)
		}
		p := r.container(s.UID, history.Name)
		if err := p.writeHistory(history); err != nil {
			return Restore{}, fmt.Errorf("restoring pod %s: container %s: %w", s.Name, history.Name, err)
		}
		if !history.Live {
			continue
		}
		out.Containers = append(out.Containers, ContainerRestore{
			Name: history.Name, Command: r.command(s, history.Name), Env: detached.Environ(), MonitorPid: p.conmonPid(),
			Config: p.config(), CRIUConfig: p.criuConfig(), Gate: p.gate(), Freezer: r.Freezer(s.UID, history.Name), RuntimeLog: p.runcLog(),
			Root: s.container(history.Name).Root, Bound: p.criuRoot(), ReadOnly: readOnlyPaths(),
			Mounts: r.cgroupView(s.UID, history.Name).Sources(),
		})
	}
	if len(out.Containers) == 0 {
		return Restore{}, fmt.Errorf("restoring pod %s: none of its containers was running", s.Name)
	}
	return out, nil
}

// BindSubPaths stages the subPath mounts of the containers being restored. Call it after all files have arrived,
// because a subPath may be a file.
func (r *Runtime) BindSubPaths(of Restore) error { return r.BindSubPathsWith(of, runc.SubPath.Bind) }

// BindSubPathsWith is BindSubPaths for a caller that makes each mount itself.
func (r *Runtime) BindSubPathsWith(of Restore, bind func(runc.SubPath) error) error {
	s, err := r.spec(of.UID)
	if err != nil {
		return err
	}
	for _, c := range of.Containers {
		if err := r.eachSubPath(s, s.container(c.Name), bind); err != nil {
			return fmt.Errorf("restoring pod %s: container %s: %w", s.Name, c.Name, r.redact(s.UID, c.Name, err))
		}
	}
	return nil
}

// prepare creates what the containers of a pod share, before a restore.
func (r *Runtime) prepare(ctx context.Context, s *Spec) error {
	if status, err := r.Status(s.UID); err == nil && len(status.Live()) > 0 {
		return errors.New("it is already running on this node")
	}
	if err := r.Kill(ctx, s.UID); err != nil {
		return err
	}
	if s.Hostname == "" {
		s.Hostname = s.Manifest.Hostname()
	}
	for _, c := range s.Containers { // first, because the marker's name depends on them
		if err := os.MkdirAll(r.container(s.UID, c.Name).bundle, 0o700); err != nil {
			return err
		}
	}
	if err := os.WriteFile(r.pod(s.UID).limitsLifted(), nil, 0o600); err != nil {
		return err
	}
	if err := r.create(*s, false); err != nil {
		return err
	}
	return os.Remove(r.pod(s.UID).creating())
}

// RestoreAhead is like Restore, but needs only the Spec, so it can run before the dump. It prepares every container
// that keeps running; Recall adds their history later. It returns false if a container has a subPath mount,
// whose source may not have arrived yet. It then creates only what the containers share, so that their shared memory
// can be received in place.
func (r *Runtime) RestoreAhead(ctx context.Context, s Spec) (Restore, bool, error) {
	var record Record
	for _, c := range s.Containers {
		containerSpec, err := s.containerSpec(c)
		if err != nil {
			return Restore{}, false, fmt.Errorf("restoring pod %s: %w", s.Name, err)
		}
		for _, m := range containerSpec.VolumeMounts {
			if hasSubPath(m) {
				return Restore{}, false, r.prepare(ctx, &s)
			}
		}
		if !c.Init || s.Manifest.Sidecar(c.Name) {
			record.Containers = append(record.Containers, ContainerRecord{Name: c.Name, Live: true})
		}
	}
	out, err := r.Restore(ctx, s, record)
	return out, err == nil, err
}

// Finish completes the containers that CRIU has restored, before they resume. It calls OwnStreams, and sets their masks
// and OOM scores. Finish is idempotent.
func (r *Runtime) Finish(uid string) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	for _, c := range s.Containers {
		pids, err := cgroup.Remaining(r.Freezer(uid, c.Name).Path())
		if i := slices.IndexFunc(pids, isInit); i >= 0 {
			err = errors.Join(maskDirectories(pids[i]), resetOOMScores(pids, s.oomScore(c.Name)))
		}
		if err != nil {
			return fmt.Errorf("restoring pod %s: container %s: %w", s.Name, c.Name, err)
		}
	}
	return r.OwnStreams(uid)
}

// Renew durably records the epoch that the pod on this node belongs to; see Spec.
func (r *Runtime) Renew(uid string, epoch uint64) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	s.Epoch = epoch
	return r.writeSpec(s)
}

// Recall restores the history of a pod's containers from a Record.
func (r *Runtime) Recall(uid string, record Record) error {
	for _, history := range record.Containers {
		if err := r.container(uid, history.Name).writeHistory(history); err != nil {
			return fmt.Errorf("restoring pod %s: container %s: %w", uid, history.Name, err)
		}
	}
	return nil
}

// Install records a pod that has arrived without processes. The pod is then as after a reboot: it has its history and logs,
// and needs Create before it can start.
func (r *Runtime) Install(s Spec, record Record) error {
	if !slices.EqualFunc(s.Containers, record.Containers, func(c Container, h ContainerRecord) bool { return c.Name == h.Name }) {
		return fmt.Errorf("installing pod %s: its history is of other containers", s.Name)
	}
	for _, c := range s.Containers {
		if err := os.MkdirAll(r.container(s.UID, c.Name).bundle, 0o700); err != nil {
			return err
		}
	}
	if err := r.Recall(s.UID, record); err != nil {
		return err
	}
	return r.writeSpec(s)
}

// writeHistory writes a container's history to the files that normally hold it.
func (p containerPaths) writeHistory(history ContainerRecord) error {
	err := errors.Join(
		writeJSON(p.starts(), history.Starts), p.writeStartup(history.Starts, history.Startup), p.writeRestart(history.Starts, history.LastRestart),
		setMarker(p.oom(), history.Ended && history.OOMKilled), setMarker(p.lastOOM(), !history.Ended && history.OOMKilled),
		setMarker(p.reported(), history.ExitReported), setMarker(p.stopped(), false),
	)
	if err != nil {
		return err
	}
	if !history.Ended {
		return os.RemoveAll(p.exit)
	}
	if err := os.WriteFile(p.exit, []byte(fmt.Sprint(history.ExitCode)), 0o600); err != nil {
		return err
	}
	return os.Chtimes(p.exit, history.Exited, history.Exited)
}
