package pod

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestBadManifests covers every kind of rejected manifest, with all of its messages.
func TestBadManifests(t *testing.T) {
	const c = "spec.containers[0]."
	replaced := func(old, by string) string { return strings.Replace(minimal, old, by, 1) }
	volume := func(source string) string { return with("  volumes: [{name: v, "+source+"}]\n", "") }
	container := func(lines string) string { return with("", "    "+lines+"\n") }
	for name, test := range map[string]struct {
		manifest string
		want     []string // the problems, or a prefix of each
	}{
		"nothing":         {"", []string{"the manifest is empty"}},
		"a list":          {"[]", []string{"a Pod is expected, a mapping with"}},
		"garbage":         {"a: b\n  c: d", []string{"manifest:2: invalid YAML"}},
		"huge":            {strings.Repeat("#", maxManifest+1), []string{"the manifest has 1048577 bytes; the limit is 1048576"}},
		"a key twice":     {minimal + "kind: Pod\n", []string{`manifest:10: the key "kind" is already set in line 3`}},
		"another kind":    {replaced("kind: Pod", "kind: Deployment"), []string{"apiVersion v1 and kind Pod are expected, not v1 Deployment"}},
		"another version": {replaced("apiVersion: v1", "apiVersion: v2"), []string{"apiVersion v1 and kind Pod are expected, not v2 Pod"}},
		"two documents":   {minimal + "---\n" + minimal, []string{"expected one Pod, but found several documents"}},
		"slips": {with("  bogus: 1\n", "    livenesProbe: {}\n"),
			[]string{"spec.bogus: unknown field", c + `livenesProbe: unknown field: did you mean "livenessProbe"?`}},
		"wrong type":   {container("env: 5"), []string{c + "env: want a list, not a number"}},
		"bad quantity": {container("resources: {limits: {cpu: lots}}"), []string{c + `resources.limits.cpu: "lots" is not a quantity such as 500m, 2, 64Mi or 1G`}},
		"endless quantities": {with("  volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: '1e-999999999'}}]\n", "    resources: {limits: {cpu: 1e999999999}, requests: {memory: '"+strings.Repeat("9", 99)+"'}}\n"),
			[]string{c + `resources.limits.cpu: "1e999999999" is not a quantity`, c + `resources.requests.memory: "999`, `spec.volumes[0].emptyDir.sizeLimit: "1e-999999999" is not a quantity`}},
		"huge quantities": {with("  volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 9E}}]\n", "    resources: {limits: {cpu: 1e9}, requests: {memory: 99999999999999999999}}\n"),
			[]string{"spec.volumes[0].emptyDir.sizeLimit: 9E is more than any node has", c + "resources.limits.cpu: 1G is more than any node has", c + "resources.requests.memory: "}},

		"bad name":           {replaced("{name: redis}", "{name: Re/dis}"), []string{"metadata.name: a lowercase RFC 1123 subdomain"}},
		"no name":            {replaced("{name: redis}", "{labels: {a: b}}"), []string{"metadata.name: a lowercase RFC 1123 subdomain"}},
		"own annotation":     {replaced("{name: redis}", "{name: a, annotations: {drover.dev/failovr: x}}"), []string{"metadata.annotations.drover.dev/failovr: unknown annotation; drover knows drover.dev/downtime-budget, drover.dev/evacuate, drover.dev/failover, drover.dev/ip-family"}},
		"own label":          {replaced("{name: redis}", "{name: a, labels: {drover.dev/site: x}}"), []string{"metadata.labels.drover.dev/site: unknown label; the prefix drover.dev/ is reserved"}},
		"failover as label":  {replaced("{name: redis}", "{name: a, labels: {drover.dev/failover: restart}}"), []string{"metadata.labels.drover.dev/failover: this is an annotation, not a label: move it to metadata.annotations"}},
		"bad failover":       {replaced("{name: redis}", "{name: a, annotations: {drover.dev/failover: Restart}}"), []string{`metadata.annotations.drover.dev/failover: "Restart" is not one of restart`}},
		"bad IP family":      {replaced("{name: redis}", "{name: a, annotations: {drover.dev/ip-family: ipv6}}"), []string{`metadata.annotations.drover.dev/ip-family: "ipv6" is not one of IPv4, IPv6`}},
		"bad mode":           {replaced("{name: redis}", "{name: a, annotations: {drover.dev/migration-mode: precopy}}"), []string{`metadata.annotations.drover.dev/migration-mode: "precopy" is not one of stop-copy, pre-copy, post-copy, hybrid`}},
		"bad divergence":     {replaced("{name: redis}", "{name: a, annotations: {drover.dev/on-divergence: abort}}"), []string{`metadata.annotations.drover.dev/on-divergence: "abort" is not one of throttle, freeze, hybrid, fail`}},
		"bad budget":         {replaced("{name: redis}", "{name: a, annotations: {drover.dev/downtime-budget: '100'}}"), []string{`metadata.annotations.drover.dev/downtime-budget: "100" is not a positive duration of at most an hour, such as 100ms or 2s`}},
		"committed to none":  {replaced("{name: redis}", `{name: a, annotations: {drover.dev/output-commit: "true"}}`), []string{"metadata.annotations.drover.dev/output-commit: only for pods that fail over to a standby: set drover.dev/failover: standby"}},
		"committed late":     {replaced("{name: redis}", `{name: a, annotations: {drover.dev/output-commit: "true", drover.dev/failover: standby, drover.dev/standby-every: 30s}}`), []string{"metadata.annotations.drover.dev/standby-every: with drover.dev/output-commit the pod's output is delayed by this interval, so it must be at most 10s"}},
		"budget below zero":  {replaced("{name: redis}", "{name: a, annotations: {drover.dev/downtime-budget: -1s}}"), []string{`metadata.annotations.drover.dev/downtime-budget: "-1s" is not a positive duration`}},
		"no failover":        {replaced("{name: redis}", "{name: a, annotations: {drover.dev/failover: ''}}"), []string{`metadata.annotations.drover.dev/failover: "" is not one of restart`}},
		"bad label":          {replaced("{name: redis}", "{name: a, labels: {a b: '*'}}"), []string{"metadata.labels.a b: name part", "metadata.labels.a b: a valid label"}},
		"bad selector":       {with("  nodeSelector: {zone: a b}\n", ""), []string{"spec.nodeSelector.zone: a valid label"}},
		"bad policy":         {with("  restartPolicy: Sometimes\n", ""), []string{`spec.restartPolicy: "Sometimes" is not one of Always, OnFailure, Never`}},
		"negative grace":     {with("  terminationGracePeriodSeconds: -1\n", ""), []string{"spec.terminationGracePeriodSeconds: -1 is negative"}},
		"bad hostname":       {with("  hostname: a.b\n", ""), []string{"spec.hostname: must not contain dots"}},
		"runtime class":      {with("  runtimeClassName: gvisor\n", ""), []string{"spec.runtimeClassName: not supported: all pods run under runc"}},
		"the host's":         {with("  hostNetwork: true\n  hostPID: true\n  hostIPC: true\n", ""), []string{"spec.hostIPC: true is not supported: shared memory", "spec.hostNetwork: true is not supported: a pod has", "spec.hostPID: true is not supported: processes of"}},
		"shared processes":   {with("  shareProcessNamespace: true\n", ""), []string{"spec.shareProcessNamespace: true is not supported: each container is dumped and restored with its own processes"}},
		"user namespace":     {with("  hostUsers: false\n", ""), []string{"spec.hostUsers: false is not supported: user namespaces"}},
		"another system":     {with("  os: {name: windows}\n", ""), []string{"spec.os.name: windows is not supported yet"}},
		"deadline":           {with("  activeDeadlineSeconds: 5\n", ""), []string{"spec.activeDeadlineSeconds: not supported yet"}},
		"ephemeral":          {with("  ephemeralContainers: [{name: a}]\n", ""), []string{"spec.ephemeralContainers: not supported yet"}},
		"pod-level limits":   {with("  resources: {limits: {cpu: 1}}\n", ""), []string{"spec.resources: not supported: set limits and requests on the containers"}},
		"DNS from nowhere":   {with("  dnsPolicy: None\n", ""), []string{"spec.dnsConfig.nameservers: required with dnsPolicy None"}},
		"too many servers":   {with("  dnsConfig: {nameservers: [1.1.1.1, 1.1.1.2, 1.1.1.3, 1.1.1.4]}\n", ""), []string{"spec.dnsConfig.nameservers: 4 are too many: a resolver uses only the first 3"}},
		"bad servers":        {with("  dnsConfig: {nameservers: [dns.example.com], searches: ['a b'], options: [{name: \"x\\ny\"}]}\n", ""), []string{`spec.dnsConfig.nameservers[0]: "dns.example.com" is not an IP address`, "spec.dnsConfig.searches[0]: a lowercase", `spec.dnsConfig.options[0].name: "x\ny" is not one word`}},
		"bad aliases":        {with("  hostAliases: [{ip: here, hostnames: [\"a\\nb\"]}]\n", ""), []string{`spec.hostAliases[0].ip: "here" is not an IP address`, "spec.hostAliases[0].hostnames[0]: a lowercase"}},
		"no containers":      {"apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: []}", []string{"spec.containers: at least one is required"}},
		"a name twice":       {with("  initContainers: [{name: redis, image: a}]\n", ""), []string{`spec.containers[0].name: "redis" is used twice`}},
		"no container name":  {replaced("- name: redis\n    image", "- image"), []string{"spec.containers[0].name: a lowercase RFC 1123 label"}},
		"no image":           {replaced("    image: redis\n", ""), []string{c + "image: required"}},
		"bad pull policy":    {container("imagePullPolicy: Maybe"), []string{c + `imagePullPolicy: "Maybe" is not one of Always, IfNotPresent, Never`}},
		"relative directory": {container("workingDir: data"), []string{c + `workingDir: "data" is not an absolute path`}},
		"terminal":           {container("tty: true"), []string{c + "tty: true is not supported yet"}},

		"bad variable":    {container(`env: [{name: "1=2", value: x}]`), []string{c + "env[0].name: a valid environment variable name"}},
		"two values":      {container("env: [{name: A, value: x, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]"), []string{c + "env[0]: value and valueFrom are mutually exclusive"}},
		"unknown path":    {container("env: [{name: A, valueFrom: {fieldRef: {fieldPath: spec.x}}}]"), []string{c + `env[0].valueFrom.fieldRef.fieldPath: "spec.x" is not supported; use one of: metadata.name`}},
		"unstated limit":  {container("env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]"), []string{c + `env[0].valueFrom.resourceFieldRef.resource: "limits.cpu" is not set for that container`}},
		"host port":       {container("ports: [{containerPort: 1, hostPort: 70000, protocol: SCTP, hostIP: 1.2.3.4}]"), []string{c + "ports[0].hostIP: not supported: a host port listens on all addresses of all nodes", c + "ports[0].hostPort: must be between 1 and 65535", c + "ports[0].protocol: a host port must use TCP or UDP"}},
		"host port twice": {container("ports: [{containerPort: 1, hostPort: 2}, {containerPort: 2, hostPort: 2, protocol: TCP}]"), []string{c + `ports[1].hostPort: "2/TCP" is used twice`}},
		"bad port":        {container("ports: [{containerPort: 70000, protocol: tcp, name: A_b}]"), []string{c + "ports[0].containerPort: must be between 1 and 65535", c + `ports[0].protocol: "tcp" is not one of TCP, UDP, SCTP`, c + "ports[0].name: must contain only"}},

		"request above limit": {container("resources: {limits: {cpu: 1}, requests: {cpu: 2}}"), []string{c + "resources.requests.cpu: 2 exceeds the limit 1"}},
		"zero limit":          {container("resources: {limits: {cpu: 0}, requests: {memory: -1}}"), []string{c + "resources.limits.cpu: 0 is not positive", c + "resources.requests.memory: -1 is negative"}},
		"thousandth of bytes": {container("resources: {limits: {memory: 512m}}"), []string{c + "resources.limits.memory: 512m is less than the 6 MiB needed to start a container"}},
		"GPU":                 {container("resources: {limits: {nvidia.com/gpu: 1}}"), []string{c + "resources.limits.nvidia.com/gpu: not supported yet"}},

		"privileged":         {container("securityContext: {privileged: true}"), []string{c + "securityContext.privileged: true is not supported: a privileged container is tied to its node and can't be moved"}},
		"root and not root":  {with("  securityContext: {runAsNonRoot: true}\n", "    securityContext: {runAsUser: 0}\n"), []string{c + "securityContext.runAsUser: 0 is root, which runAsNonRoot forbids"}},
		"bad users":          {with("  securityContext: {runAsUser: -1, fsGroup: 9999999999, supplementalGroups: [-2]}\n", ""), []string{"spec.securityContext.runAsUser: must be between", "spec.securityContext.supplementalGroups[0]: must be", "spec.securityContext.fsGroup: must be"}},
		"all capabilities":   {container("securityContext: {capabilities: {add: [ALL]}}"), []string{c + "securityContext.capabilities.add[0]: ALL is not supported: its meaning differs"}},
		"no such capability": {container("securityContext: {capabilities: {add: [NET_ADMN], drop: [CAP_CHWN]}}"), []string{c + `securityContext.capabilities.add[0]: there is no capability "NET_ADMN"`, c + `securityContext.capabilities.drop[0]: there is no capability "CAP_CHWN"`}},
		"escalation":         {container("securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [SYS_ADMIN]}}"), []string{c + "securityContext.allowPrivilegeEscalation: false contradicts the capability SYS_ADMIN"}},
		"bare /proc":         {container("securityContext: {procMount: Unmasked}"), []string{c + "securityContext.procMount: Unmasked is not supported yet"}},
		"AppArmor, SELinux":  {container("securityContext: {appArmorProfile: {type: RuntimeDefault}, seLinuxOptions: {level: s0}}"), []string{c + "securityContext.appArmorProfile: not supported: AppArmor and SELinux are not", c + "securityContext.seLinuxOptions: not supported: AppArmor"}},
		"bad seccomp":        {with("  securityContext: {seccompProfile: {type: Some}}\n", "    securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../../etc/x}}\n"), []string{`spec.securityContext.seccompProfile.type: "Some" is not one of RuntimeDefault, Unconfined, Localhost`, c + "securityContext.seccompProfile.localhostProfile: the path of a profile is required, without .."}},
		"unsafe sysctl":      {with("  securityContext: {sysctls: [{name: kernel.panic, value: '1'}]}\n", ""), []string{`spec.securityContext.sysctls[0].name: "kernel.panic" is not supported; use one of: kernel.shm_rmid_forced, `}},
		"the mesh's sysctl":  {with("  securityContext: {sysctls: [{name: net.mptcp.enabled, value: '1'}]}\n", ""), []string{`spec.securityContext.sysctls[0].name: "net.mptcp.enabled" is not supported`}},

		"network volume":    {volume("nfs: {server: a, path: /}"), []string{"spec.volumes[0].nfs: not supported yet"}},
		"two in one":        {volume("emptyDir: {}, hostPath: {path: /a}"), []string{"spec.volumes[0]: it has more than one volume type"}},
		"a volume twice":    {with("  volumes: [{name: a}, {name: a}]\n", ""), []string{`spec.volumes[1].name: "a" is used twice`}},
		"huge pages":        {volume("emptyDir: {medium: HugePages}"), []string{`spec.volumes[0].emptyDir.medium: "HugePages" is not one of Memory`}},
		"bad host path":     {volume("hostPath: {path: /a/../b, type: BlockDevice}"), []string{`spec.volumes[0].hostPath.path: "/a/../b" is not an absolute path without ..`, `spec.volumes[0].hostPath.type: "BlockDevice" is not one of DirectoryOrCreate, Directory,`}},
		"bad claim":         {volume("persistentVolumeClaim: {claimName: ../x}"), []string{"spec.volumes[0].persistentVolumeClaim.claimName: a lowercase"}},
		"no such volume":    {container("volumeMounts: [{name: a, mountPath: /a}]"), []string{c + `volumeMounts[0].name: there is no volume "a"`}},
		"bad mounts":        {with("  volumes: [{name: v}]\n", "    volumeMounts: [{name: v, mountPath: a}, {name: v, mountPath: /proc/x}, {name: v, mountPath: '/a:b'}, {name: v, mountPath: /./}]\n"), []string{c + `volumeMounts[0].mountPath: "a" is not an absolute path`, c + "volumeMounts[1].mountPath: /proc/x is reserved for the container runtime", c + `volumeMounts[2].mountPath: "/a:b" contains a colon`, c + "volumeMounts[3].mountPath: / is reserved for the container runtime"}},
		"a mount twice":     {with("  volumes: [{name: v}]\n", "    volumeMounts: [{name: v, mountPath: /a}, {name: v, mountPath: /a/}]\n"), []string{c + `volumeMounts[1].mountPath: "/a" is used twice`}},
		"out of the volume": {with("  volumes: [{name: v}]\n", "    volumeMounts: [{name: v, mountPath: /a, subPath: a/../../b}]\n"), []string{c + `volumeMounts[0].subPath: "a/../../b" leads out of the volume`}},
		"propagation":       {with("  volumes: [{name: v}]\n", "    volumeMounts: [{name: v, mountPath: /a, mountPropagation: Bidirectional}]\n"), []string{c + "volumeMounts[0].mountPropagation: Bidirectional is not supported: propagated mounts can't be moved"}},
		"raw device":        {container("volumeDevices: [{name: a, devicePath: /dev/x}]"), []string{c + "volumeDevices: not supported: a device can't be moved to another node"}},

		"probe of nothing": {container("readinessProbe: {periodSeconds: 1}"), []string{c + "readinessProbe: exactly one of exec, httpGet, tcpSocket and grpc is required"}},
		"probes of two":    {container("livenessProbe: {exec: {command: [a]}, tcpSocket: {port: 1}}"), []string{c + "livenessProbe: exactly one of exec"}},
		"bad probe": {container(`livenessProbe: {httpGet: {port: web, scheme: ftp, path: "a b", httpHeaders: [{name: "a:b", value: x}]}, successThreshold: 2, periodSeconds: -1, terminationGracePeriodSeconds: 0}`), []string{
			c + "livenessProbe.periodSeconds: -1 is negative", c + "livenessProbe.successThreshold: 2 is not allowed", c + "livenessProbe.terminationGracePeriodSeconds: 0 is not positive",
			c + `livenessProbe.httpGet.port: no port of this container is called "web"`, c + `livenessProbe.httpGet.scheme: "ftp" is not one of HTTP, HTTPS`,
			c + `livenessProbe.httpGet.path: "a b" is not a valid URL path`, c + "livenessProbe.httpGet.httpHeaders[0].name: a valid HTTP header"}},
		"readiness grace": {container("readinessProbe: {tcpSocket: {port: 0}, terminationGracePeriodSeconds: 5}"), []string{c + "readinessProbe.terminationGracePeriodSeconds: not supported", c + "readinessProbe.tcpSocket.port: must be between 1 and 65535"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ParseManifest([]byte(test.manifest))
			var all *ManifestError
			require.True(t, errors.As(err, &all), "%v", err)
			require.Len(t, all.Problems, len(test.want), "%v", err)
			for i, p := range all.Problems {
				if !strings.HasPrefix(p.String(), test.want[i]) && !(p.Field == "" && strings.Contains(p.Reason, test.want[i])) {
					t.Errorf("it says   %s\nand not   %s", p, test.want[i])
				}
			}
		})
	}
}
