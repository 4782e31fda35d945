package dns

import (
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// svc is the domain of shop's Services.
const svc = ".shop.svc.cluster.local."

func shop() catalog.Catalog {
	pod := func(name, hostname, subdomain string, addrs ...string) catalog.Pod {
		p := catalog.Pod{Name: name, Namespace: "shop", Hostname: hostname, Subdomain: subdomain}
		for _, addr := range addrs {
			p.Addrs = append(p.Addrs, netip.MustParseAddr(addr))
		}
		return p
	}
	alias := func(name, target string) catalog.Service {
		return catalog.Service{Name: name, Namespace: "shop", Spec: &corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: target}}
	}
	db0, tool := pod("db-0", "", "db", "10.88.0.2", "fd00::2"), pod("tool", "", "", "10.88.0.3")
	web, headless := pod("web", "front", "web", "10.88.0.4"), &corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone}
	return catalog.Catalog{
		Pods: []catalog.Pod{db0, tool, web, pod("db-0.db", "", "", "10.88.0.5"), pod("db-1", "", "db", "10.88.0.6")},
		Services: []catalog.Service{
			{
				Name: "web", Namespace: "shop", Spec: &corev1.ServiceSpec{}, ClusterIP: netip.MustParseAddr("10.87.0.9"), Pods: []catalog.Pod{web, tool},
				Ports: []catalog.Port{{Name: "http", Protocol: state.TCP, Port: 80}, {Name: "quic", Protocol: state.UDP, Port: 80}},
			},
			{
				Name: "db", Namespace: "shop", Spec: headless, Pods: []catalog.Pod{db0, tool},
				Ports: []catalog.Port{{Name: "sql", Protocol: state.TCP, Port: 1, Endpoints: []catalog.Endpoint{{Pod: db0, Port: 5432}, {Pod: tool, Port: 5433}}}},
			},
			{Name: "empty", Namespace: "shop", Spec: headless},
			{Name: "pending", Namespace: "shop", Spec: &corev1.ServiceSpec{}, Pods: []catalog.Pod{web}},
			alias("www", "web.shop.svc.cluster.local"), alias("pay", "pay.test"), alias("loop", "loop"+svc),
		},
	}
}

func question(name string, qtype uint16) *dns.Msg { return new(dns.Msg).SetQuestion(name, qtype) }

// data returns the answers without their headers.
func data(reply *dns.Msg) (all []string) {
	for _, rr := range reply.Answer {
		all = append(all, strings.TrimPrefix(rr.String(), rr.Header().String()))
	}
	return all
}

func TestNames(t *testing.T) {
	z := newZone(Config{Records: recordsOf(shop())})
	for query, want := range map[string][]string{
		"A web" + svc:                         {"10.87.0.9"}, // not the pod of that name
		"A WEB.shop.svc.Cluster.LOCAL.":       {"10.87.0.9"},
		"A front.web" + svc:                   {"10.88.0.4"},
		"A db" + svc:                          {"10.88.0.2", "10.88.0.3"},
		"A db-0.db" + svc:                     {"10.88.0.2"},
		"AAAA db-0.db" + svc:                  {"fd00::2"},
		"A 10-88-0-3.db" + svc:                {"10.88.0.3"},
		"A 10-88-0-2.db" + svc:                {"10.88.0.2"},
		"A 10-88-0-3.web" + svc:               {"10.88.0.3"},
		"TXT dns-version.cluster.local.":      {`"1.1.0"`},
		"A tool" + svc:                        {"10.88.0.3"},
		"A web.shop.pod.cluster.local.":       {"10.88.0.4"},
		"A 10-88-0-4.shop.pod.cluster.local.": {"10.88.0.4"},
		"A www" + svc:                         {"web" + svc, "10.87.0.9"},
		"CNAME pay" + svc:                     {"pay.test."},
		"SRV _quic._udp.web" + svc:            {"0 1 80 web" + svc},
		"SRV web" + svc:                       {"0 1 80 web" + svc},
		"SRV _sql._tcp.db" + svc:              {"0 1 5432 db-0.db" + svc, "0 1 5433 10-88-0-3.db" + svc},
		"PTR 9.0.87.10.in-addr.arpa.":         {"web" + svc},
		"PTR 2.0.88.10.in-addr.arpa.":         {"db-0.db" + svc},
		"PTR 6.0.88.10.in-addr.arpa.":         {"db-1.shop.pod.cluster.local."},
	} {
		qtype, name, _ := strings.Cut(query, " ")
		reply, outside := z.answer(question(name, dns.StringToType[qtype]))
		assert.Empty(t, outside, query)
		require.ElementsMatch(t, want, data(reply), query)
		assert.Equal(t, name, reply.Answer[0].Header().Name)
	}
}

func TestNegativeAnswers(t *testing.T) {
	z := newZone(Config{Records: recordsOf(shop())})
	for name, rcode := range map[string]int{
		"web" + svc: dns.RcodeSuccess, svc[1:]: dns.RcodeSuccess,
		"none" + svc: dns.RcodeNameError, "empty" + svc: dns.RcodeNameError, "pending" + svc: dns.RcodeNameError, "db-1.db" + svc: dns.RcodeNameError,
	} {
		reply, outside := z.answer(question(name, dns.TypeAAAA))
		assert.Empty(t, outside, name)
		assert.Equal(t, rcode, reply.Rcode, name)
		require.Len(t, reply.Ns, 1, name)
		assert.IsType(t, &dns.SOA{}, reply.Ns[0])
	}
	for rcode, query := range map[int]*dns.Msg{
		dns.RcodeServerFailure:  question("loop"+svc, dns.TypeA),
		dns.RcodeRefused:        question("corp.test.", dns.TypeAXFR),
		dns.RcodeNotImplemented: new(dns.Msg).SetUpdate("corp.test."),
		dns.RcodeFormatError:    {},
	} {
		reply, outside := z.answer(query)
		assert.Empty(t, outside)
		assert.Equal(t, rcode, reply.Rcode)
	}
}

func FuzzQuery(f *testing.F) {
	for _, name := range []string{"www" + svc, "pay" + svc, "."} {
		packet, err := question(name, dns.TypeA).SetEdns0(4096, true).Pack()
		require.NoError(f, err)
		f.Add(packet)
	}
	s := shopServer()
	f.Fuzz(func(t *testing.T, packet []byte) {
		query, reply := new(dns.Msg), new(dns.Msg)
		if query.Unpack(packet) != nil || query.Response {
			return
		}
		var pending sync.WaitGroup
		var sent []byte
		s.handle(t.Context(), &pending, request{network: "udp", query: query, send: func(p []byte) { sent = p }})
		pending.Wait()
		require.NoError(t, reply.Unpack(sent))
		require.Equal(t, query.Id, reply.Id)
		require.LessOrEqual(t, len(sent), maxDatagram)
	})
}
