// Package sleeppolicy reads the annotations that say when a pod sleeps.
package sleeppolicy

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// The annotations.
const (
	AfterKey       = "drover.dev/sleep-after"
	BelowCPUKey    = "drover.dev/sleep-below-cpu"
	IgnorePortsKey = "drover.dev/sleep-ignore-ports"
	LendsKey       = "drover.dev/sleep-lends-memory"
)

const (
	minAfter, maxAfter = time.Second, 30 * 24 * time.Hour
	maxPorts           = 16
	maxValue           = 128 // bytes; a quantity with a huge exponent takes long to parse
	// defaultCores is several times what the timers of an idle Redis, nginx or JVM take.
	defaultCores = 0.02
)

// Policy is what a pod's annotations ask for.
type Policy struct {
	After time.Duration // how long the pod must be idle; 0 if it sleeps only on request
	Cores float64       // it is idle while it uses less
	Ports []uint16      // TCP ports whose traffic does not count
	Lends bool          // others may use its memory request meanwhile
}

// Keys returns the annotations.
func Keys() []string { return []string{AfterKey, BelowCPUKey, IgnorePortsKey, LendsKey} }

// Of returns the policy of a pod's manifest, which was validated when it was accepted.
func Of(manifest []byte) Policy {
	var m struct {
		Metadata struct{ Annotations map[string]string }
	}
	_ = json.Unmarshal(manifest, &m) // an invalid one has no annotations
	p := Policy{Cores: defaultCores}
	for key, value := range m.Metadata.Annotations {
		p.set(key, value)
	}
	return p
}

// Check returns why an annotation's value is invalid, or "".
func Check(key, value string) string { return new(Policy).set(key, value) }

func (p *Policy) set(key, value string) (invalid string) {
	if len(value) > maxValue {
		return fmt.Sprintf("is longer than %d bytes", maxValue)
	}
	switch key {
	case AfterKey:
		d, err := time.ParseDuration(value)
		if err != nil || d < minAfter || d > maxAfter {
			return fmt.Sprintf("%q is not a duration from 1s to 720h, such as 30s or 5m", value)
		}
		p.After = d
	case BelowCPUKey:
		var cores float64
		if !strings.ContainsAny(value, "eE") {
			q, _ := resource.ParseQuantity(value) // an invalid one is 0
			cores = q.AsApproximateFloat64()
		}
		if cores < 0.001 || cores > 1000 {
			return fmt.Sprintf("%q is not an amount of CPU from 1m to 1000, such as 50m or 0.5", value)
		}
		p.Cores = cores
	case IgnorePortsKey:
		for text := range strings.SplitSeq(value, ",") {
			port, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
			if err != nil || port == 0 || len(p.Ports) == maxPorts {
				return fmt.Sprintf("%q is not a list of 1 to %d port numbers, such as 9100,9121", value, maxPorts)
			}
			p.Ports = append(p.Ports, uint16(port))
		}
	case LendsKey:
		if p.Lends = value == "true"; !p.Lends && value != "false" {
			return fmt.Sprintf("%q is not one of true, false", value)
		}
	}
	return ""
}
