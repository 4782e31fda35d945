package secrets

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// A sealed value is the key's id, a nonce, and the value under AES-256-GCM. The nonce is an HMAC of the value and its place, so
// an unchanged Secret seals to the same bytes, and nodes without the key can tell what an apply would change.
const (
	idSize    = 4
	nonceSize = 12
	keySize   = 32
)

type key struct {
	id, nonceKey []byte
	aead         cipher.AEAD
}

// deriveKey derives the sealing key from the shared key for Secrets.
func deriveKey(shared []byte) (key, error) {
	derived, err := hkdf.Key(sha256.New, shared, nil, "drover secrets 1", 2*keySize+idSize)
	if err != nil {
		return key{}, err
	}
	block, err := aes.NewCipher(derived[:keySize])
	if err != nil {
		return key{}, err
	}
	aead, err := cipher.NewGCM(block)
	return key{id: derived[2*keySize:], nonceKey: derived[keySize : 2*keySize], aead: aead}, err
}

// place binds a value to its Secret and key, so that it can't be opened as another.
func place(namespace, name, entry string) []byte {
	return fmt.Appendf(nil, "%q%q%q", namespace, name, entry)
}

// errNotSecret replaces the decoder's error, which could quote a value.
var errNotSecret = errors.New("it is not a Secret in normalised form")

var errOtherKey = errors.New("was not encrypted with this mesh's key")

// seal returns a Secret's manifest with each value sealed.
func (k key) seal(manifest []byte) ([]byte, error) {
	var s corev1.Secret
	if json.Unmarshal(manifest, &s) != nil || len(s.StringData) > 0 {
		return nil, errNotSecret
	}
	delete(s.Annotations, corev1.LastAppliedConfigAnnotation) // kubectl repeats the values there
	for entry, value := range s.Data {
		at, mac := place(s.Namespace, s.Name, entry), hmac.New(sha256.New, k.nonceKey)
		mac.Write(at)
		mac.Write(value)
		nonce := mac.Sum(nil)[:nonceSize]
		s.Data[entry] = k.aead.Seal(slices.Concat(k.id, nonce), nonce, value, at)
	}
	return json.Marshal(&s)
}

// open returns the values of a sealed Secret, or only those that wanted selects.
func (k key) open(namespace, name string, manifest []byte, wanted func(entry string) bool) (map[string][]byte, error) {
	var s corev1.Secret
	if json.Unmarshal(manifest, &s) != nil {
		return nil, errNotSecret
	}
	values := map[string][]byte{}
	for entry, sealed := range s.Data {
		if !wanted(entry) {
			continue
		}
		rest, ours := bytes.CutPrefix(sealed, k.id)
		if !ours || len(rest) < nonceSize {
			return nil, fmt.Errorf("the value of %s %w; apply the Secret again", entry, errOtherKey)
		}
		value, err := k.aead.Open(nil, rest[:nonceSize], rest[nonceSize:], place(namespace, name, entry))
		if err != nil {
			return nil, fmt.Errorf("the value of %s is damaged; apply the Secret again", entry)
		}
		values[entry] = value
	}
	return values, nil
}
