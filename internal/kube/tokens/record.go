package tokens

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

const (
	// recordLabel has the pod's UID in the mesh.
	recordLabel = "drover.dev/token-of"
	recordKey   = "record.json"
)

func isOurs(secret string) bool { return strings.HasPrefix(secret, kube.TokenSecretPrefix) }

// A record describes one Secret. It is saved before the Secret is created, and removed after it. It holds no token.
type record struct {
	// Move is the move by which the pod left this cluster, if it is Home, or else came to it.
	Move      string `json:"move"`
	UID       string `json:"uid"`
	Namespace string `json:"namespace"`
	// Index is an index of the mesh's log at which that move was open. A node with an older view can't judge the record.
	Index uint64 `json:"index"`
	Home  bool   `json:"home,omitempty"`

	// At home: what tokens are issued for, and the pod's epoch before it left.
	ServiceAccount string        `json:"serviceAccount,omitempty"`
	Lifetime       time.Duration `json:"lifetime,omitempty"`
	Epoch          uint64        `json:"epoch,omitempty"`
	// RevokeAt is set when the pod has come home.
	RevokeAt time.Time `json:"revokeAt,omitzero"`

	// RenewAt is when the token in another cluster's Secret is due.
	RenewAt time.Time `json:"renewAt,omitzero"`
	// Local means that the token is this cluster's, because the Pod has started again here.
	Local bool `json:"local,omitempty"`

	stored types.UID // of the ConfigMap that it was read from
}

func (r record) name() string { return kube.TokenSecretPrefix + r.Move }

func (r record) secret() *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: r.Namespace, Name: r.name(), Labels: map[string]string{recordLabel: r.UID}}}
}

// save creates or replaces a record. One that was read from the cluster is not created again.
func (k *Keeper) save(ctx context.Context, r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	stored := &corev1.ConfigMap{ObjectMeta: r.secret().ObjectMeta, Data: map[string]string{recordKey: string(data)}}
	stored.Namespace = k.namespace
	if r.stored != "" {
		stored.UID = r.stored
		return k.client.Update(ctx, stored)
	}
	return k.write(ctx, stored)
}

// write creates or overwrites an object without reading it.
func (k *Keeper) write(ctx context.Context, object client.Object) error {
	if err := k.client.Update(ctx, object); !apierrors.IsNotFound(err) {
		return err
	}
	return k.client.Create(ctx, object)
}

// remove deletes a Secret, and then its record.
func (k *Keeper) remove(ctx context.Context, r record) error {
	if err := client.IgnoreNotFound(k.client.Delete(ctx, r.secret())); err != nil {
		return fmt.Errorf("deleting the Secret %s/%s: %w", r.Namespace, r.name(), err)
	}
	return client.IgnoreNotFound(k.client.Delete(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: k.namespace, Name: r.name()}}))
}

// records lists the records that match. It logs and skips those that are damaged.
func (k *Keeper) records(ctx context.Context, match client.ListOption) (records []record, err error) {
	var stored corev1.ConfigMapList
	if err := k.client.List(ctx, &stored, client.InNamespace(k.namespace), match); err != nil {
		return nil, fmt.Errorf("listing the records of tokens: %w", err)
	}
	for _, item := range stored.Items {
		r := record{stored: item.UID}
		if err := json.Unmarshal([]byte(item.Data[recordKey]), &r); err != nil || r.name() != item.Name {
			k.log.Warn("ignoring a damaged record of a token", "configmap", item.Name, "err", err)
			continue
		}
		records = append(records, r)
	}
	return records, nil
}
