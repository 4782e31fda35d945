package pod

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/drover-mesh/drover/agent/internal/detached"
)

// Restore is what a restore of a pod needs to know.
type Restore struct {
	UID        string
	Containers []ContainerRestore // those that had a process, in the order of its Spec
	Memory     map[string]string  // as in Checkpoint
}

// ContainerRestore is what a restore of one container needs to know.
type ContainerRestore struct {
	Name       string
	Command    []string          // starts the container's monitor; the options that make it restore are to be appended
	Env        []string          // its environment
	MonitorPid string            // file in which the monitor's process id is found once Command has ended
	CRIUConfig string            // file of CRIU options that the runtime passes on
	Gate       string            // file for a script that CRIU executes, in the container's bundle
	Freezer    Freezer           // the cgroup in which all of the restore happens
	RuntimeLog string            // where runc complains, a JSON object a line
	Root       string            // its root file system
	Bound      string            // where runc binds that to, for CRIU
	ReadOnly   []string          // paths below /proc that it must not write to
	Mounts     map[string]string // what runc doesn't know of: names in the images -> the sources here
}

// Restore prepares the restore of a pod that was dumped elsewhere, and says what it needs to know. What an earlier attempt has
// left is removed first, but the logs. Nothing runs yet. The containers have no limits until Settle.
func (r *Runtime) Restore(ctx context.Context, s Spec, record Record) (Restore, error) {
	if err := r.prepare(ctx, &s); err != nil {
		return Restore{}, fmt.Errorf("restoring pod %s: %w", s.Name, err)
	}
	out := Restore{UID: s.UID, Memory: r.memory(s)}
	for _, past := range record.Containers {
		if s.container(past.Name).Name == "" {
			return Restore{}, fmt.Errorf("restoring pod %s: it has no container %q", s.Name, past.Name)
		}
		p := r.container(s.UID, past.Name)
		if err := p.remember(past); err != nil {
			return Restore{}, fmt.Errorf("restoring pod %s: container %s: %w", s.Name, past.Name, err)
		}
		if !past.Live {
			continue
		}
		out.Containers = append(out.Containers, ContainerRestore{
			Name: past.Name, Command: r.command(s, past.Name), Env: detached.Environ(), MonitorPid: p.conmonPid(),
			CRIUConfig: p.criuConfig(), Gate: p.gate(), Freezer: r.Freezer(s.UID, past.Name), RuntimeLog: p.runcLog(),
			Root: s.container(past.Name).Root, Bound: p.criuRoot(), ReadOnly: readOnlyPaths(),
			Mounts: r.cgroupSources(s.UID, past.Name),
		})
	}
	if len(out.Containers) == 0 {
		return Restore{}, fmt.Errorf("restoring pod %s: no container of it ran", s.Name)
	}
	return out, nil
}

// BindSubPaths binds the parts of volumes that the containers of a restore mount, once all files are there: a part may be one.
func (r *Runtime) BindSubPaths(of Restore) error {
	s, err := r.spec(of.UID)
	if err != nil {
		return err
	}
	for _, c := range of.Containers {
		if err := r.bindSubPaths(s, s.container(c.Name)); err != nil {
			return fmt.Errorf("restoring pod %s: container %s: %w", s.Name, c.Name, err)
		}
	}
	return nil
}

// prepare makes what the containers of a pod that is to be restored have in common.
func (r *Runtime) prepare(ctx context.Context, s *Spec) error {
	if status, err := r.Status(s.UID); err == nil && len(status.Live()) > 0 {
		return errors.New("it runs here already")
	}
	if err := r.Kill(ctx, s.UID); err != nil {
		return err
	}
	if s.Hostname == "" {
		s.Hostname = s.Manifest.Hostname()
	}
	if err := os.MkdirAll(r.pod(s.UID).bundles, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(r.pod(s.UID).unsettled(), nil, 0o600); err != nil {
		return err
	}
	if err := r.create(*s, false); err != nil {
		return err
	}
	return os.Remove(r.pod(s.UID).creating())
}

// RestoreAhead is Restore before anything is known of the pod but its Spec: of all its containers that are no init containers. Recall
// tells their history later. It is false if that can't be: a container mounts a part of a volume, which may not be there yet. Then only
// what they have in common is made, so that the memory which they share can come to its place.
func (r *Runtime) RestoreAhead(ctx context.Context, s Spec) (Restore, bool, error) {
	var record Record
	for _, c := range s.Containers {
		wanted, err := s.wanted(c)
		if err != nil {
			return Restore{}, false, fmt.Errorf("restoring pod %s: %w", s.Name, err)
		}
		for _, m := range wanted.VolumeMounts {
			if m.SubPath != "" {
				return Restore{}, false, r.prepare(ctx, &s)
			}
		}
		if !c.Init {
			record.Containers = append(record.Containers, ContainerRecord{Name: c.Name, Live: true})
		}
	}
	out, err := r.Restore(ctx, s, record)
	return out, err == nil, err
}

// Renew records, for good, that what is here of a pod is of the life that an epoch began; see Spec.
func (r *Runtime) Renew(uid string, epoch uint64) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	s.Epoch = epoch
	return r.writeSpec(s)
}

// Recall gives the containers of a pod the history that it brings.
func (r *Runtime) Recall(uid string, record Record) error {
	for _, past := range record.Containers {
		if err := r.container(uid, past.Name).remember(past); err != nil {
			return fmt.Errorf("restoring pod %s: container %s: %w", uid, past.Name, err)
		}
	}
	return nil
}

// remember writes a container's history where its own would be.
func (p containerPaths) remember(past ContainerRecord) error {
	if err := writeJSON(p.starts(), past.Starts); err != nil {
		return err
	}
	if !past.Ended {
		return os.RemoveAll(p.exit)
	}
	if err := os.WriteFile(p.exit, []byte(fmt.Sprint(past.ExitCode)), 0o600); err != nil {
		return err
	}
	return os.Chtimes(p.exit, past.Exited, past.Exited)
}
