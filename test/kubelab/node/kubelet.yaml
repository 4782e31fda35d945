apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  x509:
    clientCAFile: /etc/kubernetes/pki/ca.crt
clusterDomain: cluster.local
clusterDNS: [{{.DNSService}}]
resolvConf: ""
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
# The nodes share one machine: none may limit it, or evict pods and delete images because its disk is full.
enforceNodeAllocatable: []
evictionHard:
  memory.available: 100Mi
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
oomScoreAdj: 0
maxOpenFiles: {{.OpenFiles}}
