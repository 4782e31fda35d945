package transport

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

const (
	keyringFile = "keyring.json"
	maxKeyring  = 64 << 10 // bytes
)

// A SharedKey is a key that several nodes have. Its slices must not be modified.
type SharedKey struct {
	Purpose state.KeyPurpose `json:"purpose"`
	// Secret is PKCS #8 (DER) for a CA, and empty on a node that only trusts that CA.
	Secret      []byte `json:"secret,omitempty"`
	Certificate []byte `json:"certificate,omitempty"` // of a CA, DER
	// Step orders gossip keys for nodes that lack the committed state, see [state.Rotation].
	Step uint64 `json:"step,omitempty"`
	// Unconfirmed marks a gossip key that the node got without the committed state. It may not know who must not have it.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// ID returns the digest that names the key in the committed state.
func (k SharedKey) ID() state.Digest {
	named := k.Secret
	if k.Purpose == state.KeyCA {
		named = k.Certificate
	}
	return state.Digest(fmt.Sprintf("sha256:%x", sha256.Sum256(named)))
}

// authority parses a CA. The Authority is nil without the secret.
func (k SharedKey) authority() (*x509.Certificate, *Authority, error) {
	cert, err := x509.ParseCertificate(k.Certificate)
	if err != nil || len(k.Secret) == 0 {
		return cert, nil, err
	}
	key, err := parseKey(k.Secret)
	if err != nil {
		return nil, nil, err
	}
	ca, err := authorityOf(cert, key)
	return cert, ca, err
}

// keyring holds the keys that the other files of an identity directory have no room for.
type keyring []SharedKey

func parseKeyring(data []byte) (ring keyring, err error) {
	if len(data) > maxKeyring {
		return nil, fmt.Errorf("it is larger than %d bytes", maxKeyring)
	}
	if json.Unmarshal(data, &ring) != nil { // the decoder's error could quote a key
		return nil, errors.New("it is not a list of keys in JSON")
	}
	for _, k := range ring {
		if k.Purpose == state.KeyCA {
			if _, _, err := k.authority(); err != nil {
				return nil, err
			}
		} else if n := len(k.Secret); n < gossipKeySize || k.Purpose == state.KeyGossip && n != gossipKeySize {
			return nil, fmt.Errorf("a key has %d bytes, not %d", n, gossipKeySize)
		}
	}
	return ring, nil
}

func readKeyring(dir string) (keyring, error) {
	path := filepath.Join(dir, keyringFile)
	data, err := readSecret(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	ring, err := parseKeyring(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return ring, nil
}

func (r keyring) write(dir string) error {
	data, err := json.Marshal(r)
	if err == nil {
		_, err = parseKeyring(data) // a bad key would stop the next agent from starting
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, keyringFile), data, 0o600)
}

// loadAuthorities sets the CAs that the node trusts, and the one that has signed its certificate. During a rotation they come from
// the keyring, so that replacing node.crt alone switches the node to the new CA, and a crash can't leave files that disagree.
func (id *Identity) loadAuthorities(dir string) (err error) {
	leaf, rotating := id.certificate.Leaf, false
	for _, k := range id.stored(state.KeyCA) {
		cert, ca, err := k.authority()
		if err != nil {
			return err
		}
		id.roots.AddCert(cert)
		if leaf.CheckSignatureFrom(cert) == nil {
			id.ca, id.Authority, rotating = cert, ca, true
		}
	}
	if rotating {
		return nil
	}
	if err := leaf.CheckSignatureFrom(id.ca); err != nil {
		return fmt.Errorf("%s was not signed by the %s beside it: %w", filepath.Join(dir, nodeCertFile), caCertFile, err)
	}
	id.roots.AddCert(id.ca)
	if id.Authority, err = loadAuthority(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func (id *Identity) stored(p state.KeyPurpose) []SharedKey {
	return slices.DeleteFunc(slices.Clone(id.keyring), func(k SharedKey) bool { return k.Purpose != p })
}

// Keys returns the node's keys for a purpose, beginning with the one that it uses. Until its first rotation, the key for Secrets
// is the CA key.
func (id *Identity) Keys(p state.KeyPurpose) []SharedKey {
	keys, used := id.stored(p), SharedKey{Purpose: p}
	if id.Authority != nil {
		used.Secret, _ = id.Authority.Key() // it was parsed from this format
	}
	switch {
	case p == state.KeyGossip:
		used.Secret = id.GossipKey
	case p == state.KeyCA:
		used.Certificate = id.ca.Raw
	case len(keys) > 0 || id.Authority == nil:
		return keys
	}
	if i := slices.IndexFunc(keys, func(k SharedKey) bool { return k.ID() == used.ID() }); i >= 0 {
		used = keys[i]
		keys = slices.Delete(keys, i, i+1)
	}
	return slices.Insert(keys, 0, used)
}

// NewKey generates a key for this mesh.
func (id *Identity) NewKey(p state.KeyPurpose) (SharedKey, error) {
	if p != state.KeyCA {
		return SharedKey{Purpose: p, Secret: newGossipKey()}, nil
	}
	ca, err := newAuthorityOf(id.Mesh, id.ca.NotBefore) // not now: if this clock is ahead, no certificate would verify until then
	if err != nil {
		return SharedKey{}, err
	}
	secret, err := ca.Key()
	return SharedKey{Purpose: p, Secret: secret, Certificate: ca.cert.Raw}, err
}

// PublicKey returns the digest of the node's own key, see [KeyDigest].
func (id *Identity) PublicKey() state.Digest { return keyOf(id.certificate.Leaf) }

func keyOf(cert *x509.Certificate) state.Digest {
	return state.Digest(fmt.Sprintf("sha256:%x", fingerprint(cert)))
}

// StoreKeys replaces the keys of one purpose in the identity directory dir, and returns the updated identity. The node then uses
// first. If that is a CA without its secret, the node still needs [Identity.Renew] to use it.
func (id *Identity) StoreKeys(dir string, first SharedKey, more ...SharedKey) (*Identity, error) {
	if err := id.storeKeys(dir, append(keyring{first}, more...)); err != nil {
		return nil, fmt.Errorf("storing the %s key in %s: %w", first.Purpose, dir, err)
	}
	return LoadIdentity(dir)
}

func (id *Identity) storeKeys(dir string, keys keyring) error {
	first, issuer := keys[0], id.Keys(state.KeyCA)[0].ID()
	if first.Purpose == state.KeyCA && !slices.ContainsFunc(keys, func(k SharedKey) bool { return k.ID() == issuer }) {
		return errors.New("this node's certificate is from a CA that would be dropped")
	}
	others := slices.DeleteFunc(slices.Clone(id.keyring), func(k SharedKey) bool { return k.Purpose == first.Purpose })
	if first.Purpose == state.KeyCA && len(keys) == 1 { // the keyring overrides these files until both are written
		if err := replaceAuthority(dir, first); err != nil {
			return err
		}
		return others.write(dir)
	}
	if err := append(others, keys...).write(dir); err != nil {
		return err
	}
	if first.Purpose == state.KeyGossip {
		return durable.WriteFile(filepath.Join(dir, gossipKeyFile), encodeGossipKey(first.Secret), 0o600)
	}
	if first.Purpose != state.KeyCA || first.ID() == issuer {
		return nil
	}
	_, ca, err := first.authority()
	if ca == nil {
		return err
	}
	der, err := ca.Certify(id.Node, id.Generation, id.certificate.Leaf.PublicKey)
	if err != nil {
		return err
	}
	return replaceCertificate(filepath.Join(dir, nodeCertFile), der)
}

func replaceAuthority(dir string, ca SharedKey) error {
	if _, _, err := ca.authority(); err != nil {
		return err
	}
	if err := replaceCertificate(filepath.Join(dir, caCertFile), ca.Certificate); err != nil {
		return err
	}
	if len(ca.Secret) == 0 {
		return os.RemoveAll(filepath.Join(dir, caKeyFile))
	}
	return durable.WriteFile(filepath.Join(dir, caKeyFile), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: ca.Secret}), 0o600)
}
