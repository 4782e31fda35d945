package install

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// JoinSecret is the name of the Secret that holds the [Invitation].
const JoinSecret = "drover-join"

// maxAddresses limits how many nodes a joining node tries.
const maxAddresses = 16

// Invitation is what a new node of the cluster needs to join the mesh.
type Invitation struct {
	// Token admits plain nodes. ServerToken admits servers, and is set only while the mesh has too few.
	Token, ServerToken string
	// Addresses are nodes of the mesh.
	Addresses []netip.AddrPort
	// Issuer is the cluster whose agents created Token. It is empty if Token came from kubectl drover join.
	Issuer string
	// Founder is the Node that has claimed the right to create the mesh.
	Founder string
	// Leaving is set while drover is being uninstalled. No node joins then, and no token is created.
	Leaving bool
}

// ReadInvitation reads the Secret. It skips addresses that are not valid.
func ReadInvitation(s *corev1.Secret) Invitation {
	field := func(key string) string { return strings.TrimSpace(string(s.Data[key])) }
	i := Invitation{
		Token: field("token"), ServerToken: field("server-token"), Issuer: field("issuer"), Founder: field("founder"), Leaving: field("leaving") != "",
	}
	for text := range strings.SplitSeq(field("addresses"), ",") {
		if addr, err := netip.ParseAddrPort(strings.TrimSpace(text)); err == nil && len(i.Addresses) < maxAddresses {
			i.Addresses = append(i.Addresses, addr)
		}
	}
	return i
}

// Write replaces the Secret's data.
func (i Invitation) Write(s *corev1.Secret) {
	var addresses []string
	for _, addr := range i.Addresses[:min(len(i.Addresses), maxAddresses)] {
		addresses = append(addresses, addr.String())
	}
	fields := map[string]string{
		"token": i.Token, "server-token": i.ServerToken, "addresses": strings.Join(addresses, ","), "issuer": i.Issuer, "founder": i.Founder,
	}
	if i.Leaving {
		fields["leaving"] = "true"
	}
	s.Data = map[string][]byte{}
	for key, value := range fields {
		if value != "" {
			s.Data[key] = []byte(value)
		}
	}
}
