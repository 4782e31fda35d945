package support

import (
	"encoding/json"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// manifest lists the fields of a v1 Pod that a bundle may show. Decoding a manifest into it drops all others.
type manifest struct {
	Metadata struct {
		Name        string            `json:"name"`
		Namespace   string            `json:"namespace,omitempty"`
		Annotations map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec struct {
		RestartPolicy   string                     `json:"restartPolicy,omitempty"`
		NodeSelector    map[string]string          `json:"nodeSelector,omitempty"`
		SecurityContext *corev1.PodSecurityContext `json:"securityContext,omitempty"`
		InitContainers  []container                `json:"initContainers,omitempty"`
		Containers      []container                `json:"containers"`
		Volumes         []struct {
			Name     string                                    `json:"name"`
			EmptyDir *corev1.EmptyDirVolumeSource              `json:"emptyDir,omitempty"`
			HostPath *corev1.HostPathVolumeSource              `json:"hostPath,omitempty"`
			Claim    *corev1.PersistentVolumeClaimVolumeSource `json:"persistentVolumeClaim,omitempty"`
		} `json:"volumes,omitempty"`
	} `json:"spec"`
}

type container struct {
	Name  string `json:"name"`
	Image string `json:"image"`
	Env   []struct {
		Name string `json:"name"`
	} `json:"env,omitempty"`
	Ports           []corev1.ContainerPort      `json:"ports,omitempty"`
	Resources       corev1.ResourceRequirements `json:"resources,omitzero"`
	VolumeMounts    []corev1.VolumeMount        `json:"volumeMounts,omitempty"`
	SecurityContext *corev1.SecurityContext     `json:"securityContext,omitempty"`
	StartupProbe    *probe                      `json:"startupProbe,omitempty"`
	LivenessProbe   *probe                      `json:"livenessProbe,omitempty"`
	ReadinessProbe  *probe                      `json:"readinessProbe,omitempty"`
}

// probe has a probe's kind and timing, but not what it runs or sends.
type probe struct {
	Exec             *struct{} `json:"exec,omitempty"`
	HTTPGet          *struct{} `json:"httpGet,omitempty"`
	TCPSocket        *struct{} `json:"tcpSocket,omitempty"`
	PeriodSeconds    int32     `json:"periodSeconds,omitempty"`
	TimeoutSeconds   int32     `json:"timeoutSeconds,omitempty"`
	FailureThreshold int32     `json:"failureThreshold,omitempty"`
}

func manifests(pods []state.Pod) (all []manifest, err error) {
	for _, p := range pods {
		var m manifest
		if json.Unmarshal(p.Manifest, &m) != nil {
			err = errors.Join(err, fmt.Errorf("the manifest of pod %s could not be read", p.Name))
			continue
		}
		for key := range m.Metadata.Annotations {
			if !ownAnnotation(key) {
				m.Metadata.Annotations[key] = redacted
			}
		}
		all = append(all, m)
	}
	return all, err
}
