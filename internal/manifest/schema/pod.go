package schema

import "github.com/drover-mesh/drover/state"

func podRules() rules {
	return rules{
		"PodSpec": {
			honour("containers initContainers volumes restartPolicy terminationGracePeriodSeconds securityContext imagePullSecrets " +
				"hostname subdomain hostAliases dnsPolicy dnsConfig os nodeName nodeSelector affinity tolerations topologySpreadConstraints"),
			honour("enableServiceLinks").byDefault("true").from(state.LevelWorkloads).unless("false"),
			ignore("priorityClassName priority preemptionPolicy", noPriority),
			ignore("serviceAccountName serviceAccount", noAccount),
			ignore("automountServiceAccountToken", noAccount).unless("false"),
			refuse("schedulerName", "drover places pods itself").unless("default-scheduler"),
			refuse("runtimeClassName overhead", "all pods run under runc"),
			refuse("setHostnameAsFQDN", "a pod's host name has no domain").unless("false"),
			refuse("hostnameOverride", "use hostname"),
			refuse("hostNetwork", "a pod has an address of its own, the same at every site").unless("false"),
			refuse("hostPID", "processes of the node can't be moved").unless("false"),
			refuse("hostIPC", "shared memory of the node can't be moved").unless("false"),
			refuse("hostUsers", "user namespaces are not set up for pods here").unless("true"),
			refuse("shareProcessNamespace", "each container is dumped and restored with its own processes").unless("false"),
			refuse("resources", "set limits and requests on the containers"),
			refuse("readinessGates schedulingGates schedulingGroup evictionResponders resourceClaims", "it needs a controller in a Kubernetes cluster"),
			refuse("activeDeadlineSeconds ephemeralContainers", ""),
		},
		"PodSecurityContext": {
			honour("runAsUser runAsGroup runAsNonRoot supplementalGroups supplementalGroupsPolicy fsGroup fsGroupChangePolicy sysctls seccompProfile"),
			refuse("appArmorProfile seLinuxOptions seLinuxChangePolicy", noLSM),
			refuse("windowsOptions", "nodes run Linux"),
		},
		"Sysctl":               {honour("name value")},
		"SeccompProfile":       {honour("type localhostProfile")},
		"PodDNSConfig":         {honour("nameservers searches options")},
		"PodDNSConfigOption":   {honour("name value")},
		"HostAlias":            {honour("ip hostnames")},
		"PodOS":                {refuse("name", "").unless("linux")},
		"LocalObjectReference": {honour("name")},
	}
}

func containerRules() rules {
	return rules{
		"Container": {
			honour("name image imagePullPolicy command args workingDir env envFrom ports resources securityContext volumeMounts " +
				"startupProbe livenessProbe readinessProbe lifecycle"),
			honour("restartPolicy").outside("spec.containers", "these containers follow the pod's restartPolicy; list a sidecar under initContainers"),
			ignore("terminationMessagePath terminationMessagePolicy", "the file is neither created nor read: see drover pod logs"),
			ignore("resizePolicy", "a change of resources replaces the pod"),
			refuse("volumeDevices", "a device can't be moved to another node"),
			refuse("stdin stdinOnce tty", "").unless("false"),
			refuse("restartPolicyRules", ""),
		},
		"ContainerPort": {
			honour("name containerPort protocol"),
			honour("hostPort").outside("spec.initContainers", "declare it on one of the containers, which share the pod's address"),
			refuse("hostIP", "a host port listens on all addresses of all nodes, so that it follows the pod"),
		},
		"EnvVar":                {honour("name value valueFrom")},
		"EnvVarSource":          {honour("fieldRef resourceFieldRef configMapKeyRef secretKeyRef"), refuse("fileKeyRef", "")},
		"ObjectFieldSelector":   {honour("apiVersion fieldPath")},
		"ResourceFieldSelector": {honour("containerName resource divisor")},
		"ConfigMapKeySelector":  {honour("name key optional")},
		"SecretKeySelector":     {honour("name key optional")},
		"EnvFromSource":         {honour("prefix configMapRef secretRef")},
		"ConfigMapEnvSource":    {honour("name optional")},
		"SecretEnvSource":       {honour("name optional")},
		"ResourceRequirements":  {honour("limits requests"), refuse("claims", "a device can't be moved to another node")},
		"ResourceList":          {honour("cpu memory"), honour("ephemeral-storage").from(state.LevelWorkloads)},
		"SecurityContext": {
			honour("runAsUser runAsGroup runAsNonRoot readOnlyRootFilesystem allowPrivilegeEscalation capabilities seccompProfile"),
			refuse("privileged", "a privileged container is tied to its node and can't be moved").unless("false"),
			refuse("procMount", "").unless("Default"),
			refuse("appArmorProfile seLinuxOptions", noLSM),
			refuse("windowsOptions", "nodes run Linux"),
		},
		"Capabilities": {honour("add drop")},
		"Probe": {
			honour("exec httpGet tcpSocket grpc initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold"),
			honour("terminationGracePeriodSeconds").outside("readinessProbe", "a readiness probe never stops a container"),
		},
		"Lifecycle":        {honour("postStart preStop"), refuse("stopSignal", "set STOPSIGNAL in the image")},
		"LifecycleHandler": {honour("exec httpGet sleep"), refuse("tcpSocket", "use exec, httpGet or sleep")},
		"ExecAction":       {honour("command")},
		"HTTPGetAction":    {honour("path port host scheme httpHeaders"), refuse("protocol", "")},
		"HTTPHeader":       {honour("name value")},
		"TCPSocketAction":  {honour("port host")},
		"GRPCAction":       {honour("port service"), refuse("mode", "")},
		"SleepAction":      {honour("seconds")},
	}
}

func volumeRules() rules {
	const useGroup = "use fsGroup"
	return rules{
		"Volume": {
			honour("name emptyDir hostPath persistentVolumeClaim configMap secret projected downwardAPI"),
			refuse("awsElasticBlockStore azureDisk azureFile cephfs cinder csi ephemeral fc flexVolume flocker gcePersistentDisk gitRepo "+
				"glusterfs image iscsi nfs photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume", ""),
		},
		"VolumeMount": {
			honour("name mountPath readOnly subPath subPathExpr"),
			refuse("mountPropagation", "propagated mounts can't be moved").unless("None"),
			refuse("recursiveReadOnly", "").unless("Disabled"),
			refuse("bindMountOptions", ""),
		},
		"EmptyDirVolumeSource":              {honour("medium sizeLimit"), refuse("mode", "")},
		"HostPathVolumeSource":              {honour("path type")},
		"PersistentVolumeClaimVolumeSource": {honour("claimName readOnly")},
		"ConfigMapVolumeSource":             {honour("name items defaultMode optional"), refuse("defaultUser", useGroup)},
		"SecretVolumeSource":                {honour("secretName items defaultMode optional"), refuse("defaultUser", useGroup)},
		"DownwardAPIVolumeSource":           {honour("items defaultMode"), refuse("defaultUser", useGroup)},
		"ProjectedVolumeSource":             {honour("sources defaultMode"), refuse("defaultUser", useGroup)},
		"VolumeProjection": {
			honour("configMap secret downwardAPI"),
			refuse("serviceAccountToken clusterTrustBundle podCertificate", "there is no Kubernetes API server to issue it"),
		},
		"ConfigMapProjection":   {honour("name items optional")},
		"SecretProjection":      {honour("name items optional")},
		"DownwardAPIProjection": {honour("items")},
		"KeyToPath":             {honour("key path mode"), refuse("user", useGroup)},
		"DownwardAPIVolumeFile": {honour("path fieldRef resourceFieldRef mode"), refuse("user", useGroup)},
	}
}

func placementRules() rules {
	terms := []rule{honour("requiredDuringSchedulingIgnoredDuringExecution preferredDuringSchedulingIgnoredDuringExecution")}
	return rules{
		"NodeAffinity": terms, "PodAffinity": terms, "PodAntiAffinity": terms,
		"Affinity":                 {honour("nodeAffinity podAffinity podAntiAffinity")},
		"NodeSelector":             {honour("nodeSelectorTerms")},
		"NodeSelectorTerm":         {honour("matchExpressions matchFields")},
		"NodeSelectorRequirement":  {honour("key operator values")},
		"PreferredSchedulingTerm":  {honour("weight preference")},
		"WeightedPodAffinityTerm":  {honour("weight podAffinityTerm")},
		"PodAffinityTerm":          {honour("labelSelector topologyKey namespaces namespaceSelector matchLabelKeys mismatchLabelKeys")},
		"LabelSelector":            {honour("matchLabels matchExpressions")},
		"LabelSelectorRequirement": {honour("key operator values")},
		"Toleration":               {honour("key operator value effect"), ignore("tolerationSeconds", "a taint never evicts a running pod, and a lost node's pods get substitutes after 2 minutes")},
		"TopologySpreadConstraint": {
			honour("maxSkew topologyKey whenUnsatisfiable labelSelector matchLabelKeys minDomains nodeAffinityPolicy nodeTaintsPolicy"),
		},
	}
}
