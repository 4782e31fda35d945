package scenario

import "time"

// Checks says what must hold, beyond the built-in checks.
type Checks struct {
	SettleWithin time.Duration `yaml:"settleWithin"`
	Probes       []Probe       `yaml:"probes"`
}

// Probe tests the pod throughout the drill, in exactly one way. It must pass before the first fault and after healing.
type Probe struct {
	Name       string      `yaml:"name"`
	TCP        *TCP        `yaml:"tcp"`
	HTTP       *HTTP       `yaml:"http"`
	Exec       *Exec       `yaml:"exec"`
	Connection *Connection `yaml:"connection"`
	Prometheus *Prometheus `yaml:"prometheus"`

	Every       time.Duration `yaml:"every"`       // 0: the default for the kind of probe
	Timeout     time.Duration `yaml:"timeout"`     // of one attempt; 0: the default
	MaxPause    time.Duration `yaml:"maxPause"`    // 0: no bound
	MaxFailures *int          `yaml:"maxFailures"` // nil: not set
}

// TCP opens a new connection to the pod.
type TCP struct {
	Port int `yaml:"port"`
}

// HTTP sends a GET request to the pod.
type HTTP struct {
	Port   int    `yaml:"port"`
	Path   string `yaml:"path"`
	Status int    `yaml:"status"` // 0: any from 200 to 399
}

// Exec runs a command in the pod, which must exit with 0.
type Exec struct {
	Container string   `yaml:"container"`
	Command   []string `yaml:"command"`
}

// Connection holds one connection to the pod open, and optionally exchanges a message on it.
type Connection struct {
	Port   int    `yaml:"port"`
	Send   string `yaml:"send"`
	Expect string `yaml:"expect"`
}

// Prometheus runs an instant query, whose values must lie within the bounds.
type Prometheus struct {
	URL   string   `yaml:"url"`
	Query string   `yaml:"query"`
	Min   *float64 `yaml:"min"`
	Max   *float64 `yaml:"max"`
}
