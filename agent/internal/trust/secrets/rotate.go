package secrets

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// keyring has the key that seals first.
type keyring []key

func keysOf(id *transport.Identity, v state.View) (ring keyring, err error) {
	for _, shared := range id.Keys(state.KeySecrets) {
		k, err := deriveKey(shared.Secret)
		if err != nil {
			return nil, err
		}
		ring = append(ring, k)
	}
	inUse := v.Rotation(state.KeySecrets).InUse()
	i := slices.IndexFunc(id.Keys(state.KeySecrets), func(k transport.SharedKey) bool { return inUse == "" || k.ID() == inUse })
	if i < 0 {
		return nil, errors.New("it does not have the current key for Secrets")
	}
	ring[0], ring[i] = ring[i], ring[0]
	return ring, nil
}

// open tries each key. All values of a Secret are sealed with the same one.
func (r keyring) open(o state.Object, wanted func(entry string) bool) (values map[string][]byte, err error) {
	for _, k := range r {
		if values, err = k.open(o.Namespace, o.Name, o.Manifest, wanted); !errors.Is(err, errOtherKey) {
			break
		}
	}
	return values, err
}

// reseal returns a Secret's manifest with its values under the first key.
func (r keyring) reseal(o state.Object) (manifest []byte, err error) {
	var s corev1.Secret
	if json.Unmarshal(o.Manifest, &s) != nil {
		return nil, errNotSecret
	}
	if s.Data, err = r.open(o, func(string) bool { return true }); err != nil {
		return nil, err
	}
	if manifest, err = json.Marshal(&s); err != nil {
		return nil, err
	}
	return r[0].seal(manifest)
}

// Reseal encrypts all Secrets with the key in use. It skips those that no key opens, which are lost either way.
func (s *Service) Reseal(ctx context.Context) error {
	v := s.State.View()
	ring, err := keysOf(s.Transport.Identity(), v)
	if err != nil {
		return err
	}
	change := state.ChangeObjects{Resealed: true}
	for _, o := range v.Objects(state.ObjectSecret) {
		if manifest, err := ring.reseal(o); err == nil && !bytes.Equal(manifest, o.Manifest) {
			o.Manifest = manifest
			change.Put = append(change.Put, o)
		}
	}
	for _, batch := range change.Batches() {
		r, err := s.State.Propose(ctx, batch)
		if err != nil {
			return err
		}
		if !r.OK {
			return fmt.Errorf("encrypting Secrets again: %s", r.Reason)
		}
	}
	return nil
}
