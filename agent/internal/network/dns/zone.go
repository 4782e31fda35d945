package dns

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

const (
	ttl        = 5 // seconds, also for negative answers
	maxAliases = 8 // CNAME records that one query follows

	// schemaVersion is that of the Kubernetes DNS specification, and the text of the only TXT record.
	schemaVersion = "1.1.0"
)

// Config is all that a resolver process knows. After a package upgrade, a newer program may get it from the running agent.
type Config struct {
	PodCIDRs []netip.Prefix `json:"pod_cidrs"` // who may ask, apart from the node
	Records  []Record       `json:"records"`
}

// zone is an indexed Config. It never changes.
type zone struct {
	podCIDRs []netip.Prefix
	// names also has those that exist only as parents. NXDOMAIN for them would deny all names below (RFC 8020).
	names map[string][]Record
}

func newZone(c Config) *zone {
	z := &zone{podCIDRs: c.PodCIDRs, names: map[string][]Record{origin: {{Type: dns.TypeSOA}}, join("dns-version", origin): {{Type: dns.TypeTXT}}}}
	seen := map[Record]bool{}
	for _, r := range c.Records {
		if _, ok := dns.IsDomainName(cmp.Or(r.Target, r.Name)); !ok || seen[r] { // a pod's name can be too long for DNS
			continue
		}
		seen[r] = true
		z.names[r.Name] = append(z.names[r.Name], r)
		for _, label := range dns.Split(r.Name) {
			if parent := r.Name[label:]; z.names[parent] == nil && dns.IsSubDomain(origin, parent) {
				z.names[parent] = []Record{}
			}
		}
	}
	return z
}

// isResolver reports whether addr is the resolver's own. The kernel makes that the source of the node's queries too.
func isResolver(addr netip.Addr) bool {
	own := podconfig.Nameservers()
	return slices.Contains(own[:], addr)
}

func (z *zone) admits(client netip.Addr) bool {
	return isResolver(client) || slices.ContainsFunc(z.podCIDRs, func(p netip.Prefix) bool { return p.Contains(client) })
}

// answer replies to a query as far as the zone can. If outside is set, the answer for that name must be appended.
func (z *zone) answer(query *dns.Msg) (reply *dns.Msg, outside string) {
	reply = new(dns.Msg).SetRcode(query, check(query))
	reply.RecursionAvailable = true
	if reply.Rcode != dns.RcodeSuccess {
		return reply, ""
	}
	name, qtype := query.Question[0].Name, query.Question[0].Qtype
	for range maxAliases + 1 {
		all, exists := z.names[dns.CanonicalName(name)]
		if !exists && !dns.IsSubDomain(origin, name) {
			return reply, name
		}
		reply.Authoritative = true
		if len(all) > 0 && all[0].Type == dns.TypeCNAME && qtype != dns.TypeCNAME {
			reply.Answer = append(reply.Answer, all[0].as(name))
			name = all[0].Target
			continue
		}
		aliases := len(reply.Answer)
		for _, i := range rand.Perm(len(all)) { // most clients take the first address
			if all[i].Type == qtype || qtype == dns.TypeANY {
				reply.Answer = append(reply.Answer, all[i].as(name))
			}
		}
		if len(reply.Answer) == aliases && dns.IsSubDomain(origin, name) {
			reply.Ns = []dns.RR{Record{Type: dns.TypeSOA}.as(origin)}
		}
		if !exists {
			reply.Rcode = dns.RcodeNameError
		}
		return reply, ""
	}
	reply.Rcode, reply.Answer = dns.RcodeServerFailure, nil
	return reply, ""
}

// check returns an error code for anything but a plain query. Forwarded updates and zone transfers would come with the node's
// address, which the upstream server may trust.
func check(query *dns.Msg) int {
	switch opt := query.IsEdns0(); {
	case query.Opcode != dns.OpcodeQuery:
		return dns.RcodeNotImplemented
	case len(query.Question) != 1:
		return dns.RcodeFormatError
	case opt != nil && opt.Version() != 0:
		return dns.RcodeBadVers
	}
	if q := query.Question[0]; q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return dns.RcodeRefused
	}
	return dns.RcodeSuccess
}

// as returns the record under its name as the client spelled it.
func (r Record) as(name string) dns.RR {
	h := dns.RR_Header{Name: name, Rrtype: r.Type, Class: dns.ClassINET, Ttl: ttl}
	switch r.Type {
	case dns.TypeA:
		return &dns.A{Hdr: h, A: r.Addr.AsSlice()}
	case dns.TypeAAAA:
		return &dns.AAAA{Hdr: h, AAAA: r.Addr.AsSlice()}
	case dns.TypeCNAME:
		return &dns.CNAME{Hdr: h, Target: r.Target}
	case dns.TypePTR:
		return &dns.PTR{Hdr: h, Ptr: r.Target}
	case dns.TypeSRV:
		return &dns.SRV{Hdr: h, Weight: 1, Port: r.Port, Target: r.Target}
	case dns.TypeTXT:
		return &dns.TXT{Hdr: h, Txt: []string{schemaVersion}}
	default:
		return &dns.SOA{Hdr: h, Ns: origin, Mbox: "hostmaster." + origin, Serial: 1, Minttl: ttl}
	}
}
