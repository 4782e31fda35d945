package state

// Outcomes is how many of the latest proposals the machine remembers.
const Outcomes = 1024

// outcome is the stored result of a proposal.
type outcome struct {
	ID        string `json:"id"`
	OK        bool   `json:"ok"`
	Reason    string `json:"reason,omitempty"`
	UID       string `json:"uid,omitempty"` // of the pod, whose name may be reused
	Migration string `json:"migration,omitempty"`
	Cure      string `json:"cure,omitempty"`
	Node      string `json:"node,omitempty"` // of the enrolment
}

// ApplyOnce applies a proposal that may be delivered more than once: a proposer that gets no answer retries with the same ID.
// Each of the latest [Outcomes] proposals is applied only once. A duplicate gets the same OK and Reason, with the current
// records.
//
// Migration commands are idempotent anyway, however late they arrive. This also stops, for example, a late CreatePod from
// recreating a removed pod.
func (m *Machine) ApplyOnce(id string, c Command) Result {
	if o, ok := m.seen[id]; ok {
		m.t.index++
		pod, _ := m.View().PodByUID(o.UID)
		r := m.succeed(pod.Name, o.Migration)
		r.OK, r.Reason, r.Cure = o.OK, o.Reason, o.Cure
		r.Enrolment = m.enrolled(o.Node).Enrolment
		return r
	}
	r := m.Apply(c)
	o := outcome{ID: id, OK: r.OK, Reason: r.Reason, Cure: r.Cure}
	if r.Pod != nil {
		o.UID = r.Pod.UID
	}
	if r.Migration != nil {
		o.Migration = r.Migration.ID
	}
	if r.Enrolment != nil {
		o.Node = r.Enrolment.Node
	}
	m.remember(o)
	return r
}

func (m *Machine) remember(o outcome) {
	m.seen[o.ID] = o
	m.t.outcomes = append(m.t.outcomes, o)
	if len(m.t.outcomes) > Outcomes {
		delete(m.seen, m.t.outcomes[0].ID)
		m.t.outcomes = m.t.outcomes[1:]
	}
}
