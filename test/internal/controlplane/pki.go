package controlplane

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// keyPair is a certificate and its key, in PEM.
type keyPair struct{ Cert, Key string }

// Credentials are the certificates of one cluster.
type Credentials struct {
	cluster            string
	Server             string // URL
	ca, api, admin, sa keyPair
	kubelets           map[string]keyPair
}

// URL is that of the API server at an address.
func URL(address netip.Addr) string { return fmt.Sprintf("https://%s:6443", address) }

// NewCredentials creates a CA, and certificates for an API server at that address, its administrator and its nodes.
func NewCredentials(cluster string, api netip.Addr, nodes ...string) (*Credentials, error) {
	cr := &Credentials{cluster: cluster, Server: URL(api), kubelets: map[string]keyPair{}}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: cluster}, IsCA: true, KeyUsage: x509.KeyUsageCertSign}
	var caKey *ecdsa.PrivateKey
	var err error
	issue := func(cert *x509.Certificate) (pair keyPair) {
		if err == nil {
			var key *ecdsa.PrivateKey
			if pair, key, err = sign(cert, ca, caKey); cert == ca {
				caKey = key
			}
		}
		return pair
	}
	user := func(name, group string) keyPair {
		return issue(&x509.Certificate{Subject: pkix.Name{CommonName: name, Organization: []string{group}}})
	}
	cr.ca = issue(ca)
	cr.api = issue(&x509.Certificate{
		Subject:     pkix.Name{CommonName: "kube-apiserver"},
		DNSNames:    []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"},
		IPAddresses: []net.IP{api.AsSlice(), net.ParseIP(apiService)},
	})
	cr.admin = user("admin", "system:masters")
	cr.sa = user("service-accounts", "none") // only the key is used
	for _, node := range nodes {
		cr.kubelets[node] = user("system:node:"+node, "system:nodes")
	}
	if err != nil {
		return nil, fmt.Errorf("creating the certificates of cluster %s: %w", cluster, err)
	}
	return cr, nil
}

// sign issues cert for a new key. Without a key of the issuer, it is self-signed.
func sign(cert, issuer *x509.Certificate, issuerKey *ecdsa.PrivateKey) (keyPair, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return keyPair{}, nil, err
	}
	if issuerKey == nil {
		issuerKey = key
	}
	cert.NotBefore, cert.NotAfter, cert.BasicConstraintsValid = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0), true
	certDER, err := x509.CreateCertificate(rand.Reader, cert, issuer, key.Public(), issuerKey)
	if err != nil {
		return keyPair{}, nil, err
	}
	keyDER, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return keyPair{}, nil, err
	}
	return keyPair{
		Cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER})),
	}, key, nil
}

// CA returns the certificate that signs all others, in PEM.
func (cr *Credentials) CA() string { return cr.ca.Cert }

// Files returns what [Commands] read, by their paths in its directory.
func (cr *Credentials) Files() map[string]string {
	files := map[string]string{"pki/ca.crt": cr.ca.Cert, "admin.conf": AdminConfig(cr.cluster, cr)}
	for name, pair := range map[string]keyPair{"apiserver": cr.api, "admin": cr.admin, "sa": cr.sa} {
		files["pki/"+name+".crt"], files["pki/"+name+".key"] = pair.Cert, pair.Key
	}
	return files
}

// KubeletConfig returns the kubeconfig of a node.
func (cr *Credentials) KubeletConfig(node string) string {
	return kubeconfig(cr.cluster, login{cr, cr.kubelets[node]})
}

// AdminConfig returns the kubeconfig of an administrator of all those clusters.
func AdminConfig(current string, clusters ...*Credentials) string {
	var logins []login
	for _, cr := range clusters {
		logins = append(logins, login{cr, cr.admin})
	}
	return kubeconfig(current, logins...)
}

// login is a user of a cluster.
type login struct {
	*Credentials
	user keyPair
}

// kubeconfig has a context for each login, named after its cluster.
func kubeconfig(current string, logins ...login) string {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	var clusters, users, contexts strings.Builder
	for _, l := range logins {
		fmt.Fprintf(&clusters, "- name: %q\n  cluster: {server: %q, certificate-authority-data: %s}\n", l.cluster, l.Server, encode(l.ca.Cert))
		fmt.Fprintf(&users, "- name: %q\n  user: {client-certificate-data: %s, client-key-data: %s}\n", l.cluster, encode(l.user.Cert), encode(l.user.Key))
		fmt.Fprintf(&contexts, "- name: %q\n  context: {cluster: %[1]q, user: %[1]q}\n", l.cluster)
	}
	return fmt.Sprintf("apiVersion: v1\nkind: Config\ncurrent-context: %q\nclusters:\n%susers:\n%scontexts:\n%s", current, &clusters, &users, &contexts)
}
