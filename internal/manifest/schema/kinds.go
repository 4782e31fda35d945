package schema

import (
	"reflect"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/drover-mesh/drover/state"
)

// Reasons that several rules share. All that has the same reason appears in one notice.
const (
	noCluster      = "meaningless without a Kubernetes cluster"
	noDiskLimit    = "a volume may grow until its node's disk is full"
	noAccount      = "pods get no token for a Kubernetes API, and only their own imagePullSecrets"
	noPriority     = "a pod that doesn't fit waits, and never displaces another"
	noStorageClass = "a volume is a directory on its node's disk, without replication or encryption"
	noLSM          = "AppArmor and SELinux are not set up for pods here"
)

type kind struct {
	rule
	apiVersion string
	goType     reflect.Type // nil if the kind is refused
}

func kindOf[T any](apiVersion string, c class, why string) kind {
	t := reflect.TypeFor[T]()
	return kind{rule{class: c, names: t.Name(), why: why}, apiVersion, t}
}

func (k kind) from(level state.FeatureLevel) kind {
	k.since = level
	return k
}

func kinds() []kind {
	const rbac = "rbac.authorization.k8s.io/v1"
	return []kind{
		kindOf[corev1.Pod]("v1", honoured, ""),
		kindOf[corev1.ConfigMap]("v1", honoured, ""),
		kindOf[corev1.Secret]("v1", honoured, ""),
		kindOf[corev1.PersistentVolumeClaim]("v1", honoured, ""),
		kindOf[appsv1.Deployment]("apps/v1", honoured, ""),
		kindOf[appsv1.StatefulSet]("apps/v1", honoured, ""),
		kindOf[appsv1.DaemonSet]("apps/v1", honoured, ""),
		kindOf[batchv1.Job]("batch/v1", honoured, ""),
		kindOf[batchv1.CronJob]("batch/v1", honoured, ""),
		kindOf[corev1.Service]("v1", honoured, ""),
		kindOf[networkingv1.NetworkPolicy]("networking.k8s.io/v1", honoured, ""),
		kindOf[corev1.Namespace]("v1", honoured, "").from(state.LevelWorkloads),
		kindOf[policyv1.PodDisruptionBudget]("policy/v1", honoured, "").from(state.LevelWorkloads),
		kindOf[corev1.ServiceAccount]("v1", ignored, noAccount),
		kindOf[rbacv1.Role](rbac, ignored, noCluster),
		kindOf[rbacv1.RoleBinding](rbac, ignored, noCluster),
		kindOf[rbacv1.ClusterRole](rbac, ignored, noCluster),
		kindOf[rbacv1.ClusterRoleBinding](rbac, ignored, noCluster),
		kindOf[storagev1.StorageClass]("storage.k8s.io/v1", ignored, noStorageClass),
		kindOf[schedulingv1.PriorityClass]("scheduling.k8s.io/v1", ignored, noPriority),
		{rule: refuse("ReplicaSet ReplicationController", "use a Deployment")},
		{rule: refuse("HorizontalPodAutoscaler", "set replicas, or use drover scale")},
		{rule: refuse("Ingress", "run a proxy on ports 80 and 443, as in docs/network/https.md")},
		{rule: refuse("PersistentVolume", "a claim creates its own, empty volume; use hostPath for files of a node")},
		{rule: refuse("LimitRange ResourceQuota", "set limits and requests on the containers")},
		{rule: refuse("CustomResourceDefinition", "there is no Kubernetes API server")},
		{rule: refuse("Kustomization", "apply the output of kustomize build")},
	}
}

func objectRules() rules {
	withSpec := []rule{honour("apiVersion kind metadata spec"), ignore("status", noCluster)}
	strategy := []rule{honour("type"), honour("rollingUpdate").from(state.LevelWorkloads)}
	history := honour("revisionHistoryLimit").from(state.LevelOperations)
	rolling := []rule{honour("maxSurge maxUnavailable")}
	return rules{
		"Pod": withSpec, "PersistentVolumeClaim": withSpec, "Service": withSpec,
		"Deployment": withSpec, "StatefulSet": withSpec, "DaemonSet": withSpec, "Job": withSpec, "CronJob": withSpec,
		"RollingUpdateDeployment": rolling, "RollingUpdateDaemonSet": rolling,
		"Namespace":               {honour("apiVersion kind metadata"), ignore("spec status", noCluster)},
		"PodDisruptionBudget":     withSpec,
		"PodDisruptionBudgetSpec": {honour("selector minAvailable maxUnavailable unhealthyPodEvictionPolicy")},
		"ConfigMap":               {honour("apiVersion kind metadata data binaryData immutable")},
		"Secret":                  {honour("apiVersion kind metadata data stringData type immutable")},
		"ObjectMeta": {
			honour("name namespace labels annotations"),
			ignore("generateName selfLink uid resourceVersion generation creationTimestamp deletionTimestamp "+
				"deletionGracePeriodSeconds managedFields", noCluster),
			ignore("ownerReferences finalizers", "an object is deleted when you delete it, and only then"),
		},
		"PersistentVolumeClaimSpec": {
			honour("accessModes"),
			ignore("resources", noDiskLimit),
			ignore("storageClassName volumeAttributesClassName", noStorageClass),
			refuse("volumeName selector dataSource dataSourceRef", "a claim creates its own, empty volume"),
			refuse("volumeMode", "a device can't be moved to another node").unless("Filesystem"),
		},
		"PodTemplateSpec": {honour("metadata spec")},
		"DeploymentSpec": {
			honour("replicas selector template strategy minReadySeconds paused"),
			honour("progressDeadlineSeconds").from(state.LevelWorkloads),
			history,
		},
		"DeploymentStrategy": strategy,
		"StatefulSetSpec": {
			honour("replicas selector template volumeClaimTemplates podManagementPolicy updateStrategy minReadySeconds " +
				"ordinals persistentVolumeClaimRetentionPolicy"),
			honour("serviceName"),
			history,
		},
		"StatefulSetOrdinals":              {honour("start")},
		"StatefulSetUpdateStrategy":        {honour("type rollingUpdate")},
		"RollingUpdateStatefulSetStrategy": {honour("partition"), honour("maxUnavailable").from(state.LevelWorkloads)},
		"StatefulSetPersistentVolumeClaimRetentionPolicy": {
			refuse("whenDeleted whenScaled", "claims stay until you delete them").unless("Retain"),
		},
		"DaemonSetSpec":           {honour("selector template updateStrategy minReadySeconds"), history},
		"DaemonSetUpdateStrategy": strategy,
		"CronJobSpec": {
			honour("schedule timeZone startingDeadlineSeconds concurrencyPolicy suspend jobTemplate successfulJobsHistoryLimit failedJobsHistoryLimit"),
		},
		"JobTemplateSpec": {honour("metadata spec")},
		"JobSpec": {
			honour("template parallelism completions backoffLimit activeDeadlineSeconds suspend ttlSecondsAfterFinished completionMode"),
			honour("podReplacementPolicy").from(state.LevelWorkloads),
			ignore("selector manualSelector", "a Job counts only the pods that it has made"),
			refuse("podFailurePolicy successPolicy backoffLimitPerIndex maxFailedIndexes", "only completions and backoffLimit decide a Job's result"),
			refuse("managedBy scheduling", ""),
		},
	}
}
