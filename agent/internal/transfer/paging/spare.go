package paging

import "github.com/drover-mesh/drover/agent/pager/fill"

// KeepSpare starts or ends the one pager that waits for whichever pod wakes next. Its start would be a quarter of that wake.
func (p *Pagers) KeepSpare(wanted bool) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case wanted && p.spare == nil:
		p.spare, err = fill.Prepare("", p.command...)
	case !wanted && p.spare != nil:
		p.spare, err = nil, p.spare.Close()
	}
	return err
}

// UseSpare makes the spare pager, if there is one, the one that Start takes for a pod.
func (p *Pagers) UseSpare(uid string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spare != nil && p.prepared[uid] == nil {
		p.spare.Assign(p.Dir(uid))
		p.prepared[uid], p.spare = p.spare, nil
	}
}
