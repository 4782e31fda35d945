// Package generate makes the objects of drover create. They have no names yet.
package generate

import (
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ConfigMap puts the values that are not text into binaryData.
func ConfigMap(from Sources) (*corev1.ConfigMap, error) {
	data, err := from.read()
	c := &corev1.ConfigMap{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"}, Data: map[string]string{}, BinaryData: map[string][]byte{}}
	for key, value := range data {
		if utf8.Valid(value) {
			c.Data[key] = string(value)
		} else {
			c.BinaryData[key] = value
		}
	}
	return c, err
}

// Secret returns a Secret of a type, which may be empty.
func Secret(from Sources, secretType string) (*corev1.Secret, error) {
	data, err := from.read()
	return &corev1.Secret{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, Type: corev1.SecretType(secretType), Data: data}, err
}

// TLSSecret fails unless the key belongs to the certificate.
func TLSSecret(certFile, keyFile string) (*corev1.Secret, error) {
	s, err := Secret(Sources{Files: []string{corev1.TLSCertKey + "=" + certFile, corev1.TLSPrivateKeyKey + "=" + keyFile}}, string(corev1.SecretTypeTLS))
	if err != nil {
		return nil, err
	}
	if _, err := tls.X509KeyPair(s.Data[corev1.TLSCertKey], s.Data[corev1.TLSPrivateKeyKey]); err != nil {
		return nil, fmt.Errorf("%s and %s are not a certificate and its key: %w", certFile, keyFile, err)
	}
	return s, nil
}

// A Login is for a registry. An empty Server means Docker Hub.
type Login struct{ Server, User, Password string }

// RegistrySecret returns a Secret for imagePullSecrets.
func RegistrySecret(l Login) (*corev1.Secret, error) {
	auth := map[string]string{"username": l.User, "password": l.Password, "auth": base64.StdEncoding.EncodeToString([]byte(l.User + ":" + l.Password))}
	config, err := json.Marshal(map[string]any{"auths": map[string]any{cmp.Or(l.Server, "docker.io"): auth}})
	if err != nil {
		return nil, err
	}
	return Secret(Sources{Literals: []string{corev1.DockerConfigJsonKey + "=" + string(config)}}, string(corev1.SecretTypeDockerConfigJson))
}

// Job returns a Job from the manifest of a CronJob, in its namespace.
func Job(cronJob []byte) (*batchv1.Job, error) {
	var c batchv1.CronJob
	err := json.Unmarshal(cronJob, &c)
	t := c.Spec.JobTemplate
	return &batchv1.Job{
		TypeMeta:   metav1.TypeMeta{APIVersion: "batch/v1", Kind: "Job"},
		ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Labels: t.Labels, Annotations: t.Annotations}, Spec: t.Spec,
	}, err
}
