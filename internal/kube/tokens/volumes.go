package tokens

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// sourcesAnnotation, on a Pod that is away from home, has the original sources of its token volumes, by volume.
	sourcesAnnotation = "drover.dev/token-sources"
	rootCA            = "kube-root-ca.crt" // the ConfigMap in every namespace
	tokenKey          = corev1.ServiceAccountTokenKey
	caKey             = corev1.ServiceAccountRootCAKey

	// injectedSeconds is the lifetime in the token volume that the API server adds to a pod. It issues those tokens for a year.
	injectedSeconds = 3607
	// maxLifetime is also about how long a pod's token outlasts an outage of its home's agents.
	maxLifetime = 24 * time.Hour
)

func tokensOf(v corev1.Volume) (tokens []*corev1.ServiceAccountTokenProjection) {
	if v.Projected == nil {
		return nil
	}
	for _, s := range v.Projected.Sources {
		if s.ServiceAccountToken != nil {
			tokens = append(tokens, s.ServiceAccountToken)
		}
	}
	return tokens
}

func forAPIServer(t *corev1.ServiceAccountTokenProjection) bool { return t != nil && t.Audience == "" }

// lifetime returns the shortest lifetime that the pod wants for a token for the API server, or 0 if it has no such token.
func lifetime(pod *corev1.Pod) (shortest time.Duration) {
	if own, err := withOwnTokens(pod); err == nil {
		pod = own
	}
	for _, v := range pod.Spec.Volumes {
		for _, t := range tokensOf(v) {
			if !forAPIServer(t) {
				continue
			}
			wanted := maxLifetime
			if s := t.ExpirationSeconds; s != nil && *s != injectedSeconds && *s > 0 && *s < int64(maxLifetime/time.Second) {
				wanted = time.Duration(*s) * time.Second
			}
			if shortest == 0 || wanted < shortest {
				shortest = wanted
			}
		}
	}
	return shortest
}

// mounts reports whether a pod's projected volumes show a Secret.
func mounts(pod *corev1.Pod, secret string) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, func(s corev1.VolumeProjection) bool {
			return s.Secret != nil && s.Secret.Name == secret
		})
	})
}

// useSecret makes the pod's token volumes take the token and the CA from a Secret.
func useSecret(pod *corev1.Pod, secret string) error {
	from := func(items ...corev1.KeyToPath) corev1.VolumeProjection {
		return corev1.VolumeProjection{Secret: &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: secret}, Items: items}}
	}
	original := map[string][]corev1.VolumeProjection{}
	for _, v := range pod.Spec.Volumes {
		if !slices.ContainsFunc(tokensOf(v), forAPIServer) {
			continue
		}
		original[v.Name] = slices.Clone(v.Projected.Sources)
		for i, s := range v.Projected.Sources {
			switch {
			case forAPIServer(s.ServiceAccountToken):
				v.Projected.Sources[i] = from(corev1.KeyToPath{Key: tokenKey, Path: s.ServiceAccountToken.Path})
			case s.ConfigMap != nil && s.ConfigMap.Name == rootCA && len(s.ConfigMap.Items) == 0:
				v.Projected.Sources[i] = from(corev1.KeyToPath{Key: caKey, Path: caKey})
			case s.ConfigMap != nil && s.ConfigMap.Name == rootCA:
				v.Projected.Sources[i] = from(s.ConfigMap.Items...)
			}
		}
	}
	data, err := json.Marshal(original)
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, sourcesAnnotation, string(data))
	return err
}

// withOwnTokens returns a copy of the pod in which useSecret is undone.
func withOwnTokens(pod *corev1.Pod) (*corev1.Pod, error) {
	pod = pod.DeepCopy()
	saved, ok := pod.Annotations[sourcesAnnotation]
	if !ok {
		return pod, nil
	}
	var original map[string][]corev1.VolumeProjection
	if err := json.Unmarshal([]byte(saved), &original); err != nil {
		return nil, fmt.Errorf("the pod's annotation %s is damaged: %w", sourcesAnnotation, err)
	}
	delete(pod.Annotations, sourcesAnnotation)
	for _, v := range pod.Spec.Volumes {
		sources, ok := original[v.Name]
		if !ok || v.Projected == nil {
			continue
		}
		// Whoever may annotate a pod must not be able to mount more than its token.
		if len(sources) != len(v.Projected.Sources) {
			return nil, fmt.Errorf("the pod's annotation %s doesn't match its volume %s", sourcesAnnotation, v.Name)
		}
		for i, now := range v.Projected.Sources {
			switch s := sources[i]; {
			case now.Secret == nil || !isOurs(now.Secret.Name):
			case forAPIServer(s.ServiceAccountToken):
				v.Projected.Sources[i] = corev1.VolumeProjection{ServiceAccountToken: s.ServiceAccountToken}
			case s.ConfigMap != nil && s.ConfigMap.Name == rootCA:
				v.Projected.Sources[i] = corev1.VolumeProjection{ConfigMap: s.ConfigMap}
			}
		}
	}
	return pod, nil
}
