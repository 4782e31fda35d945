package state

import "github.com/drover-mesh/drover/state/internal/table"

// ImportVolume makes a new volume of an archive that a node has unpacked. The files are a [Copy] until that node has put them in
// place, so no pod starts on a part of them.
type ImportVolume struct {
	Volume string `json:"volume"`
	Node   string `json:"node"`
	Copy   string `json:"copy"`
}

// Kind implements [Command].
func (ImportVolume) Kind() Kind { return KindImportVolume }

func (ImportVolume) requires() (FeatureLevel, string) { return LevelOperations, "importing a volume" }

func (c ImportVolume) apply(m *Machine) Result {
	switch node, ok := m.View().Node(c.Node); {
	case !ok:
		return refused("there is no node %.64q", c.Node).withHint("drover node ls shows the nodes")
	case node.Kubernetes != nil:
		return refused("%s is a Kubernetes node, and has no named volumes", c.Node).withHint("choose another node")
	case checkName("name of the copy", c.Copy) != "" || c.Copy == c.Volume || table.Has(m.t.copies, c.Copy):
		return refused("node %s has not named its files properly", c.Node)
	}
	return m.newVolumeFrom(Copy{Name: c.Copy, Kind: CopyImported, Node: c.Node, Volume: c.Volume}, c.Volume)
}
