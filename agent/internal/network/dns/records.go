package dns

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

const origin = podconfig.ClusterDomain + "."

// Record is a resource record. Its names are fully qualified and in lower case.
type Record struct {
	Name   string     `json:"name"`
	Type   uint16     `json:"type"`
	Addr   netip.Addr `json:"addr,omitzero"`    // A, AAAA
	Target string     `json:"target,omitempty"` // CNAME, PTR, SRV
	Port   uint16     `json:"port,omitempty"`   // SRV
}

type records struct {
	all      []Record
	reversed map[netip.Addr]bool
}

// recordsOf names Services as Kubernetes does. Pods also get their own names.
func recordsOf(c catalog.Catalog) []Record {
	r, taken := records{reversed: map[netip.Addr]bool{}}, map[string]bool{}
	for _, s := range c.Services {
		name := join(s.Name, s.Namespace, "svc", origin)
		taken[name] = true
		r.service(name, s)
	}
	for _, p := range c.Pods {
		r.host(join(p.Name, p.Namespace, "pod", origin), p.Addrs...)
		for _, addr := range p.Addrs {
			r.addresses(join(dashed(addr), p.Namespace, "pod", origin), addr)
		}
		// The search path finds this name. With a dot it could pass for a member of a headless Service.
		if name := join(p.Name, p.Namespace, "svc", origin); !taken[name] && !strings.Contains(p.Name, ".") {
			r.addresses(name, p.Addrs...)
		}
	}
	return r.all
}

func (r *records) service(name string, s catalog.Service) {
	member := func(p catalog.Pod) string {
		if p.Subdomain == s.Name {
			return join(cmp.Or(p.Hostname, podconfig.Hostname(p.Name)), name)
		}
		return join(dashed(p.Addrs[0]), name)
	}
	switch {
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		r.all = append(r.all, Record{Name: name, Type: dns.TypeCNAME, Target: dns.CanonicalName(s.Spec.ExternalName)})
	case s.ClusterIP.IsValid():
		r.host(name, s.ClusterIP)
		for _, port := range s.Ports {
			r.srv(name, port, name, port.Port)
		}
		for _, p := range s.Pods {
			if p.Subdomain == s.Name { // many StatefulSets name a Service that is not headless
				r.host(member(p), p.Addrs...)
			}
		}
	case s.Spec.ClusterIP == corev1.ClusterIPNone:
		for _, p := range s.Pods {
			r.addresses(name, p.Addrs...)
			r.host(member(p), p.Addrs...)
		}
		for _, port := range s.Ports {
			for _, e := range port.Endpoints {
				r.srv(name, port, member(e.Pod), e.Port)
			}
		}
	default: // it waits for its address
		return
	}
	for _, p := range s.Pods {
		if p.Hostname == "" || p.Subdomain != s.Name { // CoreDNS names such an endpoint by its address
			for _, addr := range p.Addrs {
				r.addresses(join(dashed(addr), name), addr)
			}
		}
	}
}

// srv adds the record of a named port. The Service's own name gets one too, by which StatefulSets commonly find their peers.
func (r *records) srv(service string, port catalog.Port, target string, number uint16) {
	record := Record{Name: service, Type: dns.TypeSRV, Target: target, Port: number}
	r.all = append(r.all, record)
	if port.Name != "" {
		record.Name = join("_"+port.Name, "_"+string(port.Protocol), service)
		r.all = append(r.all, record)
	}
}

// host adds address records. An address resolves back to the first name that it gets here.
func (r *records) host(name string, addrs ...netip.Addr) {
	r.addresses(name, addrs...)
	for _, addr := range addrs {
		if reverse, err := dns.ReverseAddr(addr.String()); err == nil && !r.reversed[addr] {
			r.reversed[addr] = true
			r.all = append(r.all, Record{Name: reverse, Type: dns.TypePTR, Target: name})
		}
	}
}

func (r *records) addresses(name string, addrs ...netip.Addr) {
	for _, addr := range addrs {
		record := Record{Name: name, Type: dns.TypeA, Addr: addr}
		if addr.Is6() {
			record.Type = dns.TypeAAAA
		}
		r.all = append(r.all, record)
	}
}

func join(labels ...string) string { return strings.ToLower(strings.Join(labels, ".")) }

func dashed(addr netip.Addr) string {
	return strings.ReplaceAll(strings.ReplaceAll(addr.String(), ".", "-"), ":", "-")
}
