package state

import (
	"encoding/json"
	"fmt"
	"slices"
)

// A Container is a pod's container, with its image as resolved when the pod was created. It is the same at every site, even where
// the image name now refers to something else.
type Container struct {
	Name string `json:"name"`
	// Init marks an init container, which runs to completion before the others start.
	Init bool `json:"init,omitempty"`
	// Image is the image name from the manifest.
	Image string `json:"image"`
	// Layers are the read-only layers of its root file system, the lowest first.
	Layers []Digest `json:"layers"`
	// Config is the OCI image's config object (Entrypoint, Cmd, Env, User and so on), or nil.
	Config json.RawMessage `json:"config,omitempty"`
}

// Needs is what a pod requires of its node.
type Needs struct {
	// CPU is the CPU request, in millicores.
	CPU int64 `json:"cpu,omitempty"`
	// Memory is the memory request, in bytes.
	Memory int64 `json:"memory,omitempty"`
	// Selector lists the labels that the node must have.
	Selector map[string]string `json:"selector,omitempty"`
	// Pinned tells the user why the pod can't leave its node. It is "" if the pod can move.
	Pinned string `json:"pinned,omitempty"`
	// Volumes are the pod's named volumes, sorted.
	Volumes []string `json:"volumes,omitempty"`
	// HostPorts are the ports that every node forwards to the pod.
	HostPorts []HostPort `json:"hostPorts,omitempty"`
	// Placement is nil for a pod without affinity, spread constraints or tolerations.
	Placement *Placement `json:"placement,omitempty"`
	// Daemon marks a pod of a DaemonSet. It may start on a cordoned node, and is removed with its node. [CreatePod] sets it, and pins
	// the pod, if a DaemonSet owns the pod's object.
	Daemon bool `json:"daemon,omitempty"`
}

// Limits on the size of a command, which the log has to store.
const (
	maxContainers  = 64
	maxLayers      = 128
	maxImageConfig = 64 << 10
)

// Layers returns the distinct layers of the pod's containers, sorted. The caller owns the slice.
func (p Pod) Layers() []Digest {
	var all []Digest
	for _, c := range p.Containers {
		all = append(all, c.Layers...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// checkContainers returns why a pod's containers are invalid, or "".
func checkContainers(pod string, containers []Container) (reason string) {
	if len(containers) == 0 || len(containers) > maxContainers {
		return fmt.Sprintf("pod %s has %d containers: want 1 to %d", pod, len(containers), maxContainers)
	}
	seen := map[string]bool{}
	for _, c := range containers {
		if reason := checkName("name of a container of pod "+pod, c.Name); reason != "" {
			return reason
		}
		if seen[c.Name] {
			return fmt.Sprintf("pod %s has two containers %s", pod, c.Name)
		}
		seen[c.Name] = true
		if reason := c.refusal(); reason != "" {
			return fmt.Sprintf("container %s of pod %s: %s", c.Name, pod, reason)
		}
	}
	return ""
}

func (c Container) refusal() string {
	if len(c.Layers) == 0 || len(c.Layers) > maxLayers {
		return fmt.Sprintf("its image has %d layers: want 1 to %d", len(c.Layers), maxLayers)
	}
	for _, d := range c.Layers {
		if err := d.Validate(); err != nil {
			return "a layer of its image: " + err.Error()
		}
	}
	if len(c.Config) > maxImageConfig {
		return fmt.Sprintf("its image's configuration has %d bytes: at most %d are kept", len(c.Config), maxImageConfig)
	}
	return ""
}

// compactContainers returns a copy of containers with each image config in compact JSON.
func compactContainers(containers []Container) ([]Container, error) {
	out := slices.Clone(containers)
	for i, c := range out {
		if len(c.Config) == 0 || string(c.Config) == "null" {
			out[i].Config = nil
			continue
		}
		config, err := compactObject(c.Config)
		if err != nil {
			return nil, fmt.Errorf("the image configuration of its container %s is not a JSON object: %w", c.Name, err)
		}
		out[i].Config = config
	}
	return out, nil
}
