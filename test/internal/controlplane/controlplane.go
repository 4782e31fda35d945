// Package controlplane provides the certificates and command lines of a test cluster's control plane.
package controlplane

import "net/netip"

// All clusters use the same Service network.
const (
	ServiceCIDR = "10.96.0.0/16"
	apiService  = "10.96.0.1"
)

// Commands returns the command lines, in the order in which they start. dir has [Credentials.Files], and etcd writes to data.
func Commands(address netip.Addr, dir, data string) [][]string {
	pki := dir + "/pki/"
	client := []string{"--kubeconfig=" + dir + "/admin.conf", "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=400"}
	return [][]string{
		{"etcd", "--data-dir=" + data, "--unsafe-no-fsync", "--log-level=error", "--heartbeat-interval=200", "--election-timeout=1000"},
		{"kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--advertise-address=" + address.String(), "--service-cluster-ip-range=" + ServiceCIDR,
			"--client-ca-file=" + pki + "ca.crt", "--tls-cert-file=" + pki + "apiserver.crt", "--tls-private-key-file=" + pki + "apiserver.key",
			"--kubelet-client-certificate=" + pki + "admin.crt", "--kubelet-client-key=" + pki + "admin.key", "--kubelet-preferred-address-types=InternalIP",
			"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
			"--service-account-key-file=" + pki + "sa.key", "--service-account-signing-key-file=" + pki + "sa.key",
			"--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction", "--allow-privileged",
			"--enable-priority-and-fairness=false", "--profiling=false"},
		append([]string{"kube-controller-manager", "--root-ca-file=" + pki + "ca.crt", "--service-account-private-key-file=" + pki + "sa.key",
			"--node-monitor-period=2s",
			"--controllers=*,-cronjob,-horizontalpodautoscaling,-ttl,-csrapproving,-csrcleaner,-csrsigning,-replicationcontroller,-attachdetach"}, client...),
		append([]string{"kube-scheduler"}, client...),
	}
}
