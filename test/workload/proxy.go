package workload

import (
	"fmt"
	"strings"
)

// ProxyPackages are what the image of [Proxy] needs.
func ProxyPackages() []string { return []string{"haproxy", "iptables", "dash"} }

// proxyRules send a pod's TCP connections to ports 15001 and 15006, as the init container of a service mesh does.
const proxyRules = `*nat
:OUTGOING - [0:0]
%s
-A PREROUTING -p tcp -j REDIRECT --to-ports 15006
-A OUTPUT -p tcp -j OUTGOING
-A OUTGOING -o lo -j RETURN
-A OUTGOING -m owner --uid-owner 1337 -j RETURN
-A OUTGOING -p tcp -j REDIRECT --to-ports 15001
COMMIT
*filter
-A INPUT -m conntrack --ctstate INVALID -j DROP
COMMIT`

// proxyConfig passes each connection on to the address that it had before the redirect. The pod's clients appear as 127.0.0.6.
const proxyConfig = `global
  maxconn 400
  nbthread 1
defaults
  mode tcp
  timeout connect 1m
  timeout client 1h
  timeout server 1h
listen outgoing
  bind 127.0.0.1:15001
  server original 0.0.0.0
listen incoming
  bind 0.0.0.0:15006
  server original 0.0.0.0 source 127.0.0.6`

// Proxy returns the field initContainers, in YAML's flow style, that puts HAProxy into the path of a pod's TCP connections over IPv4.
// backend is nft or legacy. first are rules of the table nat that take precedence.
func Proxy(image, backend string, first ...string) string {
	const containers = `initContainers: [
		{name: rules, image: %[1]q, command: [/bin/dash, -ec, %[2]q], securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}},
		{name: proxy, image: %[1]q, command: [/bin/dash, -ec, %[3]q], securityContext: {runAsUser: 1337}, restartPolicy: Always}]`
	rules := "XTABLES_LOCKFILE=/dev/shm/lock /usr/sbin/iptables-" + backend + "-restore <<END\n" + fmt.Sprintf(proxyRules, strings.Join(first, "\n")) + "\nEND"
	proxy := "echo '" + proxyConfig + "' >/dev/shm/proxy.cfg; exec /usr/sbin/haproxy -db -f /dev/shm/proxy.cfg"
	return fmt.Sprintf(strings.ReplaceAll(containers, "\n\t\t", " "), image, rules, proxy)
}
