package scenario

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxFaults = 16
	maxCores  = 64
	anyPoint  = "any"
)

// parameters returns the fields of each kind of fault, beyond kind, node, at and after.
func parameters() map[string][]string {
	return map[string][]string{
		Kill:           {"process", "container", "for"},
		Pause:          {"process", "container", "for"},
		Panic:          {},
		Partition:      {"peers", "oneWay", "for"},
		Loss:           {"percent", "peers", "oneWay", "for"},
		Delay:          {"delay", "peers", "oneWay", "for"},
		Rate:           {"rate", "peers", "oneWay", "for"},
		Corruption:     {"percent", "peers", "oneWay", "for"},
		DiskFull:       {"for"},
		CPUPressure:    {"cores", "for"},
		MemoryPressure: {"memory", "for"},
		MemoryLeak:     {"memory", "for"},
		PowerLoss:      {"for"},
	}
}

func (v *validator) fault(path string, f *Fault, step Step) {
	kinds := parameters()
	if !v.oneOf(path+".kind", "kind", f.Kind, slices.Sorted(maps.Keys(kinds))...) {
		return
	}
	fields := append([]string{"node", "at", "after"}, kinds[f.Kind]...)
	for _, key := range v.doc.Keys(path) {
		if key != "kind" && !slices.Contains(fields, key) {
			v.failf(path+"."+key, "does not apply to %s, which takes %s", f.Kind, strings.Join(fields, ", "))
		}
	}
	if f.Kind != Panic && (f.Kind != Kill || f.For > 0) {
		v.want(f.For > 0 && f.For <= 10*time.Minute, path+".for", "the time after which the fault ends, above 0 and up to 10m")
	}
	v.faultTime(path, f, step)
	v.faultNodes(path, *f, step)
	v.faultEffect(path, *f)
}

func (v *validator) faultTime(path string, f *Fault, step Step) {
	if slices.Equal(f.At, []string{anyPoint}) {
		f.At = Points()
	}
	for i, point := range f.At {
		v.oneOf(index(path+".at", i), "point", point, AllPoints()...)
	}
	switch {
	case len(f.At) == 0 && (f.Kind == Panic || v.has(path+".at")):
		v.want(false, path+".at", "a point of a move, such as source.freeze")
	case len(f.At) > 0 && v.has(path+".after"):
		v.failf(path+".after", "cannot be combined with at: a fault strikes at a point or at a time")
	case len(f.At) > 0 && step.Move == nil && step.Drain == nil:
		v.failf(path+".at", "only a move or a drain has points: use after")
	case step.Wait > 0 && f.After >= step.Wait:
		v.failf(path+".after", "the fault would never strike, because the step ends after %s", step.Wait)
	default:
		v.want(f.After <= 24*time.Hour, path+".after", "at most 24h")
	}
}

func (v *validator) faultNodes(path string, f Fault, step Step) {
	check := func(path, selector string) {
		v.selector(path, selector)
		if isTarget(selector) && step.Move == nil && step.Drain == nil {
			v.failf(path, "only a move or a drain has a target: use source, leader or a node's name")
		}
	}
	if f.Node != "" {
		check(path+".node", f.Node)
	}
	if v.has(path + ".peers") {
		v.want(len(f.Peers) > 0, path+".peers", "at least one peer; leave it out for all other nodes")
	}
	for i, peer := range f.Peers {
		check(index(path+".peers", i), peer)
		if peer == f.Node {
			v.failf(index(path+".peers", i), "is the fault's own node: name the other end of the link")
		}
	}
	if f.Kind == Panic && f.Node != "" && slices.ContainsFunc(f.At, func(point string) bool { return !strings.HasPrefix(point, f.Node+".") }) {
		v.failf(path+".node", "only the agent that reaches the point can panic there: leave node out")
	}
}

func (v *validator) faultEffect(path string, f Fault) {
	switch f.Kind {
	case Kill, Pause:
		v.faultProcess(path, f)
	case Loss, Corruption:
		v.want(f.Percent > 0 && f.Percent <= 100, path+".percent", "a share of packets above 0 and up to 100")
	case Delay:
		v.want(f.Delay > 0 && f.Delay <= 10*time.Second, path+".delay", "a duration above 0 and up to 10s")
	case Rate:
		v.want(f.Rate >= 8000, path+".rate", "a rate of at least 8kbit")
	case CPUPressure:
		v.want(f.Cores > 0 && f.Cores <= maxCores, path+".cores", fmt.Sprintf("1 to %d busy threads", maxCores))
	case MemoryLeak:
		v.want(f.Memory >= 256<<20 && f.Memory <= 8<<30, path+".memory", "the limit of the site, from 256MiB to 8GiB")
	case MemoryPressure:
		v.want(f.Memory >= 1<<20 && f.Memory <= 64<<30, path+".memory", "a size from 1MiB to 64GiB")
	}
}

func (v *validator) faultProcess(path string, f Fault) {
	if !v.oneOf(path+".process", "process", f.Process, Agent, CRIU, Container) {
		return
	}
	if f.Container != "" {
		v.name(path+".container", f.Container)
		v.want(f.Process == Container, path+".process", "container, because the fault names one")
	}
	if f.Kind == Kill && f.For > 0 && f.Process != Agent {
		v.failf(path+".for", "only an agent can be kept down: leave it out, or use pause")
	}
}
