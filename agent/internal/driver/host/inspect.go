package host

import (
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// UIDs implements [driver.Inventory].
func (d *Driver) UIDs() ([]string, error) { return d.runtime.UIDs() }

// Info implements [driver.Inventory].
func (d *Driver) Info(uid string) (driver.Info, error) {
	spec, err := d.runtime.Spec(uid)
	if err != nil {
		return driver.Info{}, translate(err)
	}
	info := driver.Info{Name: spec.Name, Epoch: spec.Epoch, Failover: spec.Manifest.Failover() != state.FailoverNone}
	for _, c := range spec.Containers {
		info.Containers = append(info.Containers, c.Name)
	}
	return info, nil
}

// Status implements [driver.Inventory].
func (d *Driver) Status(uid string) (driver.Status, error) {
	s, err := d.runtime.Status(uid)
	return driver.Status{Phase: driver.Phase(s.Phase), Live: len(s.Live()) > 0}, translate(err)
}

// Layout implements [driver.Inspector].
func (d *Driver) Layout(uid string) (driver.Layout, error) {
	c, err := d.runtime.Checkpoint(uid)
	if err != nil {
		return driver.Layout{}, translate(err)
	}
	l := driver.Layout{NetNS: c.NetNS, IPC: c.IPC, Tmpfs: c.Memory, History: driver.History{IPC: c.Record.IPC}, SeesCgroups: c.Cgroups, Detach: c.Apart}
	l.SubPaths = c.SubPaths
	for _, one := range c.Containers {
		l.Containers = append(l.Containers, driver.Container{
			Name: one.Name, Pid: one.Pid, Root: one.Root, Cgroup: one.Freezer, External: one.External, Skipped: one.Masks,
			Descriptors: one.Descriptors,
		})
	}
	for _, one := range c.Record.Containers {
		l.History.Containers = append(l.History.Containers, driver.ContainerHistory(one))
	}
	return l, nil
}

// Cgroup implements [driver.Inspector].
func (d *Driver) Cgroup(uid, container string) string {
	return d.runtime.Freezer(uid, container).Path()
}

// IPC implements [driver.Inspector].
func (d *Driver) IPC(uid string) string { return d.runtime.IPC(uid) }

// Tmpfs implements [driver.Inspector].
func (d *Driver) Tmpfs(uid string) (map[string]string, error) { return d.runtime.Memory(uid) }

// ConfigFile implements [driver.Inspector].
func (d *Driver) ConfigFile(uid, container string) string {
	return d.runtime.ConfigFile(uid, container)
}

// Settings implements [driver.Manifests].
func (*Driver) Settings(p state.Pod) (driver.Settings, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return driver.Settings{}, err
	}
	moving := m.Moving()
	s := driver.Settings{
		Mode: moving.Mode, OnDivergence: moving.OnDivergence, Handover: moving.Handover, Budget: moving.Budget, Accept: preserve.Accepted(moving.Accept),
		FileIdentity: m.FileIdentity(), MemoryLimits: map[string]int64{},
	}
	for _, c := range m.Containers() {
		if limit, ok := m.MemoryLimit(c.Name); ok {
			s.MemoryLimits[c.Name] = limit
		}
	}
	return s, nil
}
