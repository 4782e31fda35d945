package doctor

import "context"

// Feature is something that the kernel may lack.
type Feature string

// The features that are tested. Kernels of edge hosts often lack some of them.
const (
	CheckpointRestore  Feature = "checkpoint/restore"
	Overlay            Feature = "overlayfs"
	Veth               Feature = "veth"
	VXLAN              Feature = "vxlan"
	PolicyRouting      Feature = "policy routing"
	NFTables           Feature = "nf_tables"
	NFTablesNetdev     Feature = "nf_tables netdev"
	addressTranslation Feature = "nf_tables NAT"
	SocketDestroy      Feature = "ending connections"
	bbr                Feature = "TCP BBR"
	TUN                Feature = "tun"
	Userfaultfd        Feature = "userfaultfd"
	PagemapScan        Feature = "pagemap scan"
	TimeNamespace      Feature = "time namespaces"
	WireGuard          Feature = "wireguard" // tested only if the mesh uses it
	OverlayPort        Feature = "overlay port"
)

// kernelFeatures lists the features and what drover needs each for. option is the kernel configuration option.
var kernelFeatures = []struct {
	feature     Feature
	level       Level // when it is missing
	option, why string
	module      string // the module to load, if the option can be built as one
}{
	{CheckpointRestore, Fail, "CONFIG_CHECKPOINT_RESTORE", "CRIU needs it to read and restore process state", ""},
	{TimeNamespace, Fail, "CONFIG_TIME_NS", "they keep a pod's monotonic clocks continuous across hosts with different uptimes", ""},
	{Overlay, Fail, "CONFIG_OVERLAY_FS", "a pod's root file system is an overlay of its image and its changes", "overlay"},
	{Veth, Fail, "CONFIG_VETH", "it connects a pod's network namespace to the host", "veth"},
	{VXLAN, Fail, "CONFIG_VXLAN", "it carries pod traffic between nodes", "vxlan"},
	{PolicyRouting, Fail, "CONFIG_IP_MULTIPLE_TABLES", "routes to pods are in separate routing tables", ""},
	{NFTables, Warn, "CONFIG_NF_TABLES", "CRIU uses it to block a pod's traffic when packets can't be buffered", "nf_tables"},
	{NFTablesNetdev, Warn, "CONFIG_NF_TABLES_NETDEV", "it blocks a pod's traffic when its node's lease expires; without it, pods with a failover policy are refused", "nf_tables"},
	{addressTranslation, Warn, "the CONFIG_NFT_* options of those modules and CONFIG_NF_CT_NETLINK", "Services and egress need it, also to keep their connections in a move",
		"-a nf_conntrack_netlink nft_chain_nat nft_ct nft_nat nft_masq nft_hash nft_socket nft_dup_ipv4 nft_fib_inet nft_reject_ipv4 nft_reject_inet"},
	{SocketDestroy, Warn, "CONFIG_INET_DIAG_DESTROY", "a pod that resumes after its move's target was lost must close its old TCP connections; without this, it stays frozen", "tcp_diag"},
	{bbr, Warn, "CONFIG_TCP_CONG_BBR", "without it, moves from this host are slow on long links that lose packets", "tcp_bbr"},
	{TUN, Warn, "CONFIG_TUN", "drover lab uses it to emulate a WAN", "tun"},
	{Userfaultfd, Warn, "CONFIG_USERFAULTFD", "it lets a pod load its memory after it resumes", ""},
	{PagemapScan, Warn, "CONFIG_PROC_PAGE_MONITOR, kernel 6.7", "it reports which pages are dirty, so that a move reads less memory", ""},
}

func checkKernel(_ context.Context, host Host, cfg Config) []Finding {
	var findings []Finding
	for _, n := range kernelFeatures {
		fix := "boot a kernel with " + n.option
		if n.module != "" {
			fix = "modprobe " + n.module + " # or " + fix
		}
		findings = append(findings, findingFor(string(n.feature), n.why, "works", host.Try(n.feature, cfg), n.level, fix))
	}
	return findings
}
