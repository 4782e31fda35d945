package eviction

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// objectName names the Secret, the Service and the ValidatingWebhookConfiguration. The chart creates them without credentials.
const objectName = "drover-eviction"

// The keys of the Secret, besides tls.crt and tls.key.
const (
	previousKey = "previous.crt" // other agents serve it until they read the Secret again
	pathKey     = "path"
)

const (
	lifetime    = 365 * 24 * time.Hour
	renewBefore = lifetime / 3
)

// credentials are what the webhook and the API server know each other by. All agents of a cluster share them.
type credentials struct {
	certificate tls.Certificate
	path        string
}

// syncCredentials creates or renews the credentials if necessary, and tells them to the API server. Agents may call it at once:
// all but one then fail with a conflict.
func syncCredentials(ctx context.Context, c client.Client, namespace string, now time.Time) (*credentials, error) {
	// The configuration is read first, so that an agent which has read an old Secret can't write it.
	var config admissionv1.ValidatingWebhookConfiguration
	if err := c.Get(ctx, client.ObjectKey{Name: objectName}, &config); err != nil {
		return nil, err
	}
	var secret corev1.Secret
	if err := c.Get(ctx, client.ObjectKey{Namespace: namespace, Name: objectName}, &secret); err != nil {
		return nil, err
	}
	certificate, err := tls.X509KeyPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey])
	if err != nil || certificate.Leaf.NotAfter.Sub(now) < renewBefore || len(secret.Data[pathKey]) == 0 {
		if certificate, err = renew(&secret, objectName+"."+namespace+".svc", now); err != nil {
			return nil, fmt.Errorf("creating the webhook's certificate: %w", err)
		}
		if err := c.Update(ctx, &secret); err != nil {
			return nil, err
		}
	}
	path, before := string(secret.Data[pathKey]), config.DeepCopy()
	for i := range config.Webhooks {
		if to := &config.Webhooks[i].ClientConfig; to.Service != nil {
			to.CABundle, to.Service.Path = slices.Concat(secret.Data[corev1.TLSCertKey], secret.Data[previousKey]), &path
		}
	}
	if !equality.Semantic.DeepEqual(before, &config) {
		if err := c.Update(ctx, &config); err != nil {
			return nil, err
		}
	}
	return &credentials{certificate: certificate, path: path}, nil
}

// renew puts a new self-signed certificate into the Secret, and a path if it has none.
func renew(secret *corev1.Secret, host string, now time.Time) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: objectName}, DNSNames: []string{host}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	path := secret.Data[pathKey]
	if len(path) == 0 {
		path = []byte("/" + strings.ToLower(rand.Text())) // the API server accepts only lower case
	}
	secret.Data = map[string][]byte{
		corev1.TLSCertKey:       pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}),
		corev1.TLSPrivateKeyKey: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
		previousKey:             secret.Data[corev1.TLSCertKey],
		pathKey:                 path,
	}
	return tls.X509KeyPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey])
}
