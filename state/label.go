package state

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// The built-in labels of every node. Nobody can set them, or any other label with the prefix drover.dev/.
const (
	LabelNodeName = "drover.dev/node"
	LabelSite     = "drover.dev/site"
	// Well-known Kubernetes labels (k8s.io/api, core/v1, well_known_labels.go).
	LabelArch     = "kubernetes.io/arch"
	LabelHostname = "kubernetes.io/hostname"
)

// Labels that manifests commonly select by. Every node has a default for them, which can be overridden.
const (
	LabelOS   = "kubernetes.io/os"
	LabelZone = "topology.kubernetes.io/zone"
)

// LabelNamespace is the only label of a namespace. Its value is the name.
const LabelNamespace = "kubernetes.io/metadata.name"

// maxLabels limits a node's configured labels, and separately those that operators set.
const maxLabels = 64

// Labels returns all labels of the node. Built-in labels override those that operators set, which override those in the
// configuration file. The caller owns the map.
func (n Node) Labels() map[string]string {
	all := map[string]string{LabelOS: "linux", LabelZone: n.Site}
	maps.Copy(all, n.Configured)
	maps.Copy(all, n.Set)
	all[LabelNodeName], all[LabelHostname], all[LabelSite], all[LabelArch] = n.Name, n.Name, n.Site, n.Arch
	if n.Set[LabelNodeName] != "" { // from an [Inventory]: pods select the node by its name in its cluster
		all[LabelNodeName], all[LabelHostname] = n.Set[LabelNodeName], n.Set[LabelHostname]
	}
	return all
}

// Label syntax follows Kubernetes (k8s.io/apimachinery, pkg/util/validation).
var (
	labelName   = regexp.MustCompile(`^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$`)
	labelPrefix = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)
)

// CheckLabel returns an error if key=value can't be set on a node. A name or value has at most 63 letters and digits, with '-',
// '_' and '.' allowed inside. A name may have a DNS subdomain and '/' as its prefix.
func CheckLabel(key, value string) error {
	prefix, name, prefixed := strings.Cut(key, "/")
	if !prefixed {
		prefix, name = "", key
	}
	switch {
	case prefixed && (len(prefix) > maxName || !labelPrefix.MatchString(prefix)):
		return fmt.Errorf("the prefix %.80q is not valid", prefix)
	case !labelName.MatchString(name):
		return fmt.Errorf("the name %.80q is not valid", name)
	case value != "" && !labelName.MatchString(value):
		return fmt.Errorf("the value %.80q is not valid", value)
	case prefix == "drover.dev", key == LabelArch, key == LabelHostname:
		return errors.New("it is the node's own and can't be set")
	}
	return nil
}

func checkLabels(labels map[string]string) (reason string) {
	if len(labels) > maxLabels {
		return fmt.Sprintf("%d labels are more than the %d that a node may have", len(labels), maxLabels)
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if err := CheckLabel(key, labels[key]); err != nil {
			return fmt.Sprintf("label %.80s: %s", key, err)
		}
	}
	return ""
}

// LabelNode changes a node's operator-set labels: it applies Remove, then Set. A label from the configuration file can be
// overridden, but only the file can remove it. It is idempotent.
type LabelNode struct {
	Name   string            `json:"name"`
	Set    map[string]string `json:"set,omitempty"`
	Remove []string          `json:"remove,omitempty"`
	// Overwrite allows changing the value of a label that an operator has set.
	Overwrite bool `json:"overwrite,omitempty"`
}

// Kind implements [Command].
func (LabelNode) Kind() Kind { return KindLabelNode }

func (c LabelNode) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Name)
	if !ok {
		return refused("%s", unknownNode(c.Name))
	}
	set := map[string]string{}
	maps.Copy(set, n.Set)
	for _, key := range c.Remove {
		if _, ours := set[key]; !ours {
			if _, theirs := n.Configured[key]; theirs {
				return refused("label %s of node %s is of its configuration file", key, c.Name).
					withHint("remove it there and restart the agent, or give it another value here")
			}
			if err := CheckLabel(key, ""); err != nil {
				return refused("label %.80s: %s", key, err)
			}
		}
		delete(set, key)
	}
	for _, key := range slices.Sorted(maps.Keys(c.Set)) {
		value := c.Set[key]
		if err := CheckLabel(key, value); err != nil {
			return refused("label %.80s: %s", key, err)
		}
		if before, ok := set[key]; ok && before != value && !c.Overwrite {
			return refused("node %s has the label %s=%s already", c.Name, key, before).withHint("to change it add --overwrite")
		}
		set[key] = value
	}
	if reason := checkLabels(set); reason != "" {
		return refused("node %s: %s", c.Name, reason)
	}
	if len(set) == 0 {
		set = nil // as it would be after a restore
	}
	n.Set = set
	m.putNode(n)
	return Result{OK: true}
}
