// Package confine compares the threads of a dumped container with what this node's runtime gives a new one.
//
// It judges the images, because CRIU applies credentials only after the last point at which a restore can be cancelled. CRIU fails
// if it can't apply them (restore_creds in criu/pie/restorer.c).
package confine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/internal/bounded"
)

// Container is how this node confines a container.
type Container struct {
	// Unconfining names the profiles that confined nothing on the pod's previous node.
	Unconfining []string

	runtime  criu.Confinement
	profiles profiles
}

// Read reads a container's OCI configuration, and the list of the kernel's AppArmor profiles, which is at [Profiles].
func Read(config, profileList string) (Container, error) {
	data, err := bounded.ReadRecord(config)
	if err != nil {
		return Container{}, err
	}
	spec := specs.Spec{Process: &specs.Process{}, Linux: &specs.Linux{}}
	if err := json.Unmarshal(data, &spec); err != nil {
		return Container{}, fmt.Errorf("reading %s: %w", config, err)
	}
	loaded, err := readProfiles(profileList)
	p := spec.Process
	return Container{profiles: loaded, runtime: criu.Confinement{
		AppArmor: p.ApparmorProfile, SELinux: p.SelinuxLabel, Capabilities: granted(p.Capabilities),
		Seccomp: spec.Linux.Seccomp != nil, NoNewPrivileges: p.NoNewPrivileges,
	}}, err
}

// Admit returns the AppArmor label for a thread that arrives from another node. It refuses one that would be less confined than
// it was, or than the threads of a new container.
func (c Container) Admit(thread criu.Confinement) (label string, err error) {
	const restart = "give both nodes the same settings, and restart the pod"
	label, err = c.label(thread.AppArmor)
	switch extra := thread.Capabilities &^ c.runtime.Capabilities; {
	case err != nil:
	case c.runtime.SELinux != "":
		err = fmt.Errorf("the target gives it the SELinux label %s, which a move can't; choose a node without SELinux labels", c.runtime.SELinux)
	case isContainerLabel(thread.SELinux):
		err = fmt.Errorf("it would lose its SELinux label %.200s", thread.SELinux)
	case extra != 0:
		err = fmt.Errorf("it has %s, which the target does not grant; %s", capabilityNames(extra), restart)
	case c.runtime.Seccomp && !thread.Seccomp:
		err = errors.New("it has no seccomp filter, and the target requires one; " + restart)
	case c.runtime.NoNewPrivileges && !thread.NoNewPrivileges:
		err = errors.New("it lacks no_new_privs, which the target sets; " + restart)
	}
	if err != nil {
		return "", fmt.Errorf("the pod would be less confined: %w", err)
	}
	return label, nil
}

// Relabel returns the AppArmor label for a thread that has no other node to stay on. It refuses none: the thread keeps its
// seccomp filter and capabilities, and gets at least the profile of a new container.
func (c Container) Relabel(thread criu.Confinement) (string, error) {
	label, _ := c.label(thread.AppArmor) // it is "" after an error
	return cmp.Or(label, c.runtime.AppArmor), nil
}

// isContainerLabel reports whether an SELinux label has categories of its own, as in s0:c12,c34. A runtime's own label, which a
// container without one inherits, has none or the range s0-s0:c0.c1023.
func isContainerLabel(label string) bool {
	parts := strings.SplitN(label, ":", 4) // user, role, type, level
	return len(parts) == 4 && strings.Contains(parts[3], ":") && !strings.Contains(parts[3], "-")
}
