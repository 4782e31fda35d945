#!/bin/sh
# Writes what Flannel's CNI plugin would pass on to bridge. Like Flannel's DaemonSet, it replaces the file at each start.
set -eu
. /run/flannel/subnet.env
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/10-flannel.conflist <<CONFIG
{
  "name": "cbr0",
  "cniVersion": "0.3.1",
  "plugins": [
    {
      "type": "bridge", "mtu": $FLANNEL_MTU, "isDefaultGateway": true, "hairpinMode": true,
      "ipam": {"type": "host-local", "subnet": "${FLANNEL_SUBNET%.*}.0/24", "routes": [{"dst": "$FLANNEL_NETWORK"}]}
    },
    {"type": "portmap", "capabilities": {"portMappings": true}}
  ]
}
CONFIG
