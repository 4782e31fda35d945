# Turns a site of the lab into a Kubernetes node. It runs once, inside the site.
set -eu

# The node gets its own /var/lib and /var/log, and a copy-on-write /usr and /opt, all on the site's disk.
disk=/run/disk
mkdir $disk
mount --bind /var/lib/drover $disk
umount --lazy /var/lib
for dir in /var/lib /var/log; do
	mkdir -p $disk$dir
	mount --bind $disk$dir $dir
done
for dir in /usr /opt; do
	mkdir -p $disk$dir/upper $disk$dir/work
	mount -t overlay overlay -o lowerdir=$dir,upperdir=$disk$dir/upper,workdir=$disk$dir/work $dir
done
umount $disk
rmdir $disk

# The kubelet insists on these settings, which belong to the whole machine. It is shown files that have them.
mkdir -p /run/lab/sysctl
pretend() {
	file=/run/lab/sysctl/${1##*/}
	echo "$2" >"$file"
	mount --bind "$file" "/proc/sys/$1"
}
pretend kernel/keys/root_maxbytes 25000000
pretend kernel/keys/root_maxkeys 1000000
pretend kernel/panic 10
pretend kernel/panic_on_oops 1
pretend vm/overcommit_memory 1
pretend vm/panic_on_oom 0
mount --make-rshared /

ln -sf -t /usr/local/bin{{range .Programs}} {{quote .}}{{end}}
install /etc/kubernetes/systemctl.sh /usr/local/bin/systemctl
for plugin in {{if .Flannel}}bridge portmap{{else}}ptp{{end}} host-local loopback; do
	install -D -t /opt/cni/bin {{quote .Tools}}/conda/lib/cni/$plugin
done

# The lab's WAN drops what the default route sends to an address that no site has.
ip route add default dev wan0
{{- if not .Flannel}}

# The pod network resembles Flannel's: VXLAN between the nodes of this cluster, and masquerading for what leaves it.
ip route add unreachable {{.Subnet}}
ip link add pods-vx mtu 1450 type vxlan id 1 dstport 8472 local {{.Address}}
ip address add {{.Subnet.Addr}}/32 dev pods-vx
ip link set pods-vx up
{{- range $node, $address := .Peers}}{{$subnet := index $.Subnets $node}}
bridge fdb append 00:00:00:00:00:00 dev pods-vx dst {{$address}}
ip route add {{$subnet}} via {{$subnet.Addr}} dev pods-vx onlink
{{- end}}
nft -f - <<RULES
table ip lab {
	chain postrouting {
		type nat hook postrouting priority srcnat + 10
		ip saddr {{.PodCIDR}} ip daddr != {{.PodCIDR}} masquerade
	}
}
RULES
{{- end}}
