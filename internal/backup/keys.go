package backup

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"filippo.io/age"

	"github.com/drover-mesh/drover/internal/bounded"
)

const (
	minPassphrase = 12 // characters
	// maxWorkFactor limits the memory that a file can make scrypt use to 1 GiB.
	maxWorkFactor = 20
)

// Recipients returns what to encrypt to: the passphrase in a file if one is named, or else public keys.
func Recipients(passphraseFile string, publicKeys []string) ([]age.Recipient, error) {
	if passphraseFile != "" {
		passphrase, err := readPassphrase(passphraseFile)
		if err != nil {
			return nil, err
		}
		r, err := age.NewScryptRecipient(passphrase)
		return []age.Recipient{r}, err
	}
	if len(publicKeys) == 0 {
		return nil, errors.New("a backup is always encrypted: pass --passphrase-file or --recipient")
	}
	var all []age.Recipient
	for i, key := range publicKeys {
		r, err := parseRecipient(key)
		if err != nil { // the error quotes the key, which may be the private one
			return nil, fmt.Errorf("recipient %d is not a public key from age-keygen", i+1)
		}
		if isPostQuantum(key) != isPostQuantum(publicKeys[0]) {
			return nil, fmt.Errorf("only one of recipients 1 and %d is post-quantum, and age can't mix the two kinds: use keys of one kind", i+1)
		}
		all = append(all, r)
	}
	return all, nil
}

func isPostQuantum(key string) bool { return strings.HasPrefix(key, "age1pq1") }

func parseRecipient(key string) (age.Recipient, error) {
	if isPostQuantum(key) {
		return age.ParseHybridRecipient(key)
	}
	return age.ParseX25519Recipient(key) //nolint:staticcheck // released commands and configurations take these keys
}

// Identities returns what to decrypt with: the passphrase in one file, or the private keys in the other.
func Identities(passphraseFile, keyFile string) ([]age.Identity, error) {
	if (passphraseFile == "") == (keyFile == "") {
		return nil, errors.New("pass either --passphrase-file or --key-file")
	}
	if keyFile != "" {
		data, err := bounded.ReadFile(keyFile, maxFile)
		if err != nil {
			return nil, err
		}
		keys, err := age.ParseIdentities(bytes.NewReader(data))
		if err != nil { // the error may quote a secret
			return nil, fmt.Errorf("%s is not a key file from age-keygen", keyFile)
		}
		return keys, nil
	}
	passphrase, err := readPassphrase(passphraseFile)
	if err != nil {
		return nil, err
	}
	key, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, err
	}
	key.SetMaxWorkFactor(maxWorkFactor)
	return []age.Identity{key}, nil
}

func readPassphrase(path string) (string, error) {
	data, err := bounded.ReadFile(path, maxFile)
	passphrase := strings.TrimRight(string(data), "\r\n")
	if err == nil && utf8.RuneCountInString(passphrase) < minPassphrase {
		err = fmt.Errorf("the passphrase in %s has fewer than %d characters", path, minPassphrase)
	}
	return passphrase, err
}
