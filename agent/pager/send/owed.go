package send

import "github.com/drover-mesh/drover/agent/pager"

// owed holds the pages that a scan reported but that couldn't be read. They must be retried, because the next scan may not
// report them again.
type owed map[pager.Space]map[uint64]struct{}

func (o owed) add(s pager.Space, page uint64) {
	if o[s] == nil {
		o[s] = map[uint64]struct{}{}
	}
	o[s][page] = struct{}{}
}

// forget removes the pages of r.
func (o owed) forget(r pager.Run) {
	first, end := r.Start/pager.PageSize, r.End()/pager.PageSize
	for page := range o[r.Space] {
		if page >= first && page < end {
			delete(o[r.Space], page)
		}
	}
}

func (o owed) runs() (runs []pager.Run) {
	for space, pages := range o {
		for page := range pages {
			runs = append(runs, pager.Run{Space: space, Start: page * pager.PageSize, Pages: 1})
		}
	}
	return runs
}
