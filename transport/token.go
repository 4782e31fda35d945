package transport

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/drover-mesh/drover/state"
)

// tokenPrefix marks a string as a token and gives the version of its format.
const tokenPrefix = "drover1-"

// tokenLetters is lower-case base32 (RFC 4648), which needs no quoting and can be parsed in either case.
var tokenLetters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

const (
	tokenSecret = 16 // bytes
	tokenSize   = tokenSecret + sha256.Size + crc32.Size
)

// A Token lets a host join a mesh; an operator copies it to the host. It holds a secret that admits the host, and the
// fingerprint of the mesh's authority, with which the host verifies the mesh.
//
// Its text form is "drover1-" followed by the base32 of the secret, the fingerprint and a CRC-32 of both (IEEE 802.3, big
// endian). The checksum distinguishes a typing error from an unknown token.
type Token struct {
	Secret    [tokenSecret]byte
	Authority Fingerprint
}

// NewToken generates a token for the mesh with the given authority.
func NewToken(authority Fingerprint) Token {
	t := Token{Authority: authority}
	rand.Read(t.Secret[:])
	return t
}

// String returns the whole token, including the secret.
func (t Token) String() string {
	b := append(t.Secret[:], t.Authority[:]...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return tokenPrefix + tokenLetters.EncodeToString(b)
}

// ID identifies the token without revealing its secret. It is derived from the secret's hash.
func (t Token) ID() string {
	hash := sha256.Sum256(t.Secret[:])
	return tokenLetters.EncodeToString(hash[:5])
}

// Hash returns the hash of the secret. The mesh stores this hash, not the secret.
func (t Token) Hash() state.Digest {
	return state.Digest(fmt.Sprintf("sha256:%x", sha256.Sum256(t.Secret[:])))
}

// ParseToken parses the output of String, in upper or lower case. Its errors never contain the token.
func ParseToken(text string) (Token, error) {
	text = strings.ToLower(text)
	letters, ok := strings.CutPrefix(text, tokenPrefix)
	if !ok {
		if strings.HasPrefix(text, "drover") {
			return Token{}, fmt.Errorf("it is a token of another version: this one knows those that begin with %q", tokenPrefix)
		}
		return Token{}, fmt.Errorf("it doesn't begin with %q", tokenPrefix)
	}
	if want := tokenLetters.EncodedLen(tokenSize); len(letters) != want {
		return Token{}, fmt.Errorf("it has %d letters after %q, not %d: a part is missing, or too much was copied", len(letters), tokenPrefix, want)
	}
	b, err := tokenLetters.DecodeString(letters)
	if err != nil || len(b) != tokenSize { // the decoder skips line breaks
		return Token{}, errors.New("it has a letter that tokens don't have: they have a-z and 2-7")
	}
	data, sum := b[:tokenSize-crc32.Size], b[tokenSize-crc32.Size:]
	if crc32.ChecksumIEEE(data) != binary.BigEndian.Uint32(sum) || tokenLetters.EncodeToString(b) != letters { // the last letter has unused bits
		return Token{}, errors.New("a letter of it is wrong: its checksum doesn't fit")
	}
	return Token{Secret: [tokenSecret]byte(data), Authority: Fingerprint(data[tokenSecret:])}, nil
}
