package manifest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/internal/manifest/schema"
	"github.com/drover-mesh/drover/internal/yamlfile"
)

// validator checks the values of one object. The API server's own checks are not available as a library.
type validator struct {
	problems []schema.Problem
	notices  []schema.Notice
}

func (v *validator) failf(at, format string, args ...any) {
	if len(v.problems) < schema.MaxProblems {
		v.problems = append(v.problems, schema.Problem{Field: at, Reason: fmt.Sprintf("%.500s", fmt.Sprintf(format, args...))})
	}
}

func (v *validator) check(at string, reasons []string) {
	for _, reason := range reasons {
		v.failf(at, "%s", reason)
	}
}

func oneOf[T ~string](v *validator, at string, value T, valid ...string) {
	if value != "" && !slices.Contains(valid, string(value)) {
		v.failf(at, "%s is not valid: %s", yamlfile.Quote(string(value)), yamlfile.Suggest(string(value), valid))
	}
}

func (v *validator) object(object metav1.Object) {
	if object.GetName() == "" {
		v.failf("metadata.name", "required; names are not generated")
		return
	}
	switch o := object.(type) {
	case *corev1.Pod:
		v.pod("", o)
		return
	case *corev1.Namespace: // an invalid label must not cost it the others
		o.APIVersion = "v1"
		v.check("metadata.name", validation.IsDNS1123Label(o.Name))
		return
	case *policyv1.PodDisruptionBudget:
		v.budget(o)
	case *corev1.ConfigMap:
		v.configMap(o)
	case *corev1.Secret:
		v.secret(o)
	case *corev1.PersistentVolumeClaim:
		v.claim("spec", &o.Spec)
	case *appsv1.Deployment:
		v.deployment(o)
	case *appsv1.StatefulSet:
		v.statefulSet(o)
	case *appsv1.DaemonSet:
		v.daemonSet(o)
	case *batchv1.Job:
		v.job(o)
	case *batchv1.CronJob:
		v.cronJob(o)
	case *corev1.Service:
		v.service(o)
	case *networkingv1.NetworkPolicy:
		v.networkPolicy(&o.Spec)
	}
	v.check("metadata.name", validation.IsDNS1123Subdomain(object.GetName()))
	v.check("metadata.namespace", validation.IsDNS1123Label(object.GetNamespace()))
	v.labels("metadata.labels", object.GetLabels())
	v.annotations(object.GetAnnotations())
}

func (v *validator) annotations(annotations map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		v.check("metadata.annotations."+key, content.IsLabelKey(strings.ToLower(key)))
		if strings.HasPrefix(key, "drover.dev/") {
			v.failf("metadata.annotations."+key, "only for pods: in a workload, move it to spec.template.metadata.annotations")
		}
	}
}

func (v *validator) labels(at string, labels map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		v.check(at+"."+key, append(content.IsLabelKey(key), content.IsLabelValue(labels[key])...))
	}
}

// checkKeys checks keys that become file names.
func checkKeys[T string | []byte](v *validator, at string, data map[string]T) {
	for _, key := range slices.Sorted(maps.Keys(data)) {
		v.check(at+"."+key, validation.IsConfigMapKey(key))
	}
}

func (v *validator) configMap(c *corev1.ConfigMap) {
	checkKeys(v, "data", c.Data)
	checkKeys(v, "binaryData", c.BinaryData)
	for key := range c.BinaryData {
		if _, twice := c.Data[key]; twice {
			v.failf("binaryData."+key, "the key is also in data")
		}
	}
}

// secret also merges stringData into data, as the API server does.
func (v *validator) secret(s *corev1.Secret) {
	checkKeys(v, "data", s.Data)
	checkKeys(v, "stringData", s.StringData)
	if s.Data == nil {
		s.Data = map[string][]byte{}
	}
	for key, value := range s.StringData {
		s.Data[key] = []byte(value)
	}
	s.StringData, s.Type = nil, cmp.Or(s.Type, corev1.SecretTypeOpaque)
	if s.Type == corev1.SecretTypeServiceAccountToken {
		v.failf("type", "%s is not supported: there is no Kubernetes API server to issue a token", s.Type)
	}
	required := map[corev1.SecretType][]string{
		corev1.SecretTypeDockerConfigJson: {corev1.DockerConfigJsonKey},
		corev1.SecretTypeDockercfg:        {corev1.DockerConfigKey},
		corev1.SecretTypeSSHAuth:          {corev1.SSHAuthPrivateKey},
		corev1.SecretTypeTLS:              {corev1.TLSCertKey, corev1.TLSPrivateKeyKey},
	}
	for _, key := range required[s.Type] {
		if value, ok := s.Data[key]; !ok {
			v.failf("data", "a Secret of type %s needs the key %s", s.Type, key)
		} else if strings.HasPrefix(key, ".docker") && !json.Valid(value) {
			v.failf("data["+key+"]", "the value is not valid JSON")
		}
	}
}

func (v *validator) claim(at string, spec *corev1.PersistentVolumeClaimSpec) {
	for i, mode := range spec.AccessModes {
		at := fmt.Sprintf("%s.accessModes[%d]", at, i)
		if mode == corev1.ReadWriteMany || mode == corev1.ReadOnlyMany {
			v.failf(at, "%s is not supported: a volume is on one node and moves with its pod; use ReadWriteOnce", mode)
		} else {
			oneOf(v, at, mode, "ReadWriteOnce", "ReadWriteOncePod")
		}
	}
}
