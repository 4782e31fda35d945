package scenario

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

const maxProbes = 32

func (v *validator) checks(s *Scenario) {
	c := s.Checks
	v.want(c.SettleWithin > 0 && c.SettleWithin <= time.Hour, "checks.settleWithin", "a duration above 0 and up to 1h")
	v.want(len(c.Probes) <= maxProbes, "checks.probes", fmt.Sprintf("at most %d probes", maxProbes))
	names := []string{"single-copy", "no-leaks", "settled", "faults-hit", "faults-healed", "steps"}
	for i := range min(len(c.Probes), maxProbes) {
		path, p := index("checks.probes", i), &c.Probes[i]
		kind := v.exactlyOne(path, "tcp", "http", "exec", "connection", "prometheus")
		p.Name = cmp.Or(p.Name, kind, "probe")
		v.name(path+".name", p.Name)
		if slices.Contains(names, p.Name) {
			v.failf(path+".name", "another check is named %s: give this one its own name", yamlfile.Quote(p.Name))
		}
		names = append(names, p.Name)
		v.probeBounds(path, *p)
		if at := slices.Index(s.StopWhen, p.Name); at >= 0 && !p.failsEarly() {
			v.failf(index("stopWhen", at), "the probe %s would never stop the drill: give it maxPause or maxFailures", yamlfile.Quote(p.Name))
		}
		if kind != "" {
			v.probe(path+"."+kind, *p)
		}
	}
	for i, name := range s.StopWhen {
		v.oneOf(index("stopWhen", i), "check", name, names...)
	}
}

// failsEarly reports whether the probe can fail before the drill's end.
func (p Probe) failsEarly() bool {
	return p.MaxPause > 0 || p.MaxFailures != nil || p.Connection != nil || p.Prometheus != nil
}

func (v *validator) probeBounds(path string, p Probe) {
	optional := func(path string, d time.Duration) {
		v.want(!v.has(path) || d >= time.Millisecond && d <= time.Hour, path, "a duration from 1ms to 1h")
	}
	optional(path+".every", p.Every)
	optional(path+".timeout", p.Timeout)
	optional(path+".maxPause", p.MaxPause)
	v.want(p.MaxFailures == nil || *p.MaxFailures >= 0, path+".maxFailures", "0 or more")
}

func (v *validator) probe(path string, p Probe) {
	port := func(n int) { v.want(n > 0 && n < 1<<16, path+".port", "a port from 1 to 65535") }
	switch {
	case p.TCP != nil:
		port(p.TCP.Port)
	case p.HTTP != nil:
		port(p.HTTP.Port)
		p.HTTP.Path = cmp.Or(p.HTTP.Path, "/")
		_, err := url.ParseRequestURI(p.HTTP.Path)
		v.want(err == nil && strings.HasPrefix(p.HTTP.Path, "/"), path+".path", "a path such as /healthz")
		v.want(p.HTTP.Status == 0 || p.HTTP.Status >= 200 && p.HTTP.Status < 600, path+".status", "an HTTP status from 200 to 599")
	case p.Exec != nil:
		v.want(v.has(path+".command[0]") && p.Exec.Command[0] != "", path+".command", "a list of the program and its arguments, such as [redis-cli, ping]")
	case p.Connection != nil:
		port(p.Connection.Port)
	case p.Prometheus != nil:
		v.prometheus(path, *p.Prometheus)
	}
}

func (v *validator) prometheus(path string, p Prometheus) {
	u, err := url.Parse(p.URL)
	v.want(err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "", path+".url", "the server's URL, such as http://localhost:9090")
	v.want(strings.TrimSpace(p.Query) != "", path+".query", "a PromQL query")
	v.want(p.Min != nil || p.Max != nil, path, "min, max or both")
	v.want(p.Min == nil || p.Max == nil || *p.Min <= *p.Max, path+".min", "no more than max")
}
