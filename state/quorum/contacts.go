package quorum

import "slices"

const (
	// askAllUpTo is the size of a mesh in which a node without a server asks all others.
	askAllUpTo = 10
	// contactStride is the ratio of the distances to a node's contacts in a larger mesh.
	contactStride = 4
)

// contacts returns whom to ask for the current servers. When those are lost, all nodes ask at once.
func (q *Quorum) contacts() []string {
	believed := slices.DeleteFunc(q.knownNodes(), func(node string) bool { return !q.trusts(node) })
	return slices.Compact(slices.Sorted(slices.Values(append(q.allServers(), neighbours(q.cfg.Node, believed)...))))
}

// neighbours returns the 1st, 4th, 16th and so on of the sorted nodes after self, as on a ring. So news reaches all nodes in a few
// steps. A random choice would keep opening connections.
func neighbours(self string, nodes []string) (chosen []string) {
	if len(nodes) <= askAllUpTo {
		return nodes
	}
	next, found := slices.BinarySearch(nodes, self)
	if found {
		next++
	}
	for distance := 1; distance < len(nodes); distance *= contactStride {
		chosen = append(chosen, nodes[(next+distance-1)%len(nodes)])
	}
	return chosen
}
