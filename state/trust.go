package state

// Strict reports whether plain nodes may do only what their pods need. In an open mesh, every node may do everything.
func (v View) Strict() bool { return v.t.strict }

// SetTrust makes the mesh strict or open.
type SetTrust struct {
	Strict bool `json:"strict"`
}

// Kind implements [Command].
func (SetTrust) Kind() Kind { return KindSetTrust }

func (SetTrust) requires() (FeatureLevel, string) { return LevelTrust, "strict trust" }

func (c SetTrust) apply(m *Machine) Result {
	m.t.strict = c.Strict
	return Result{OK: true}
}
