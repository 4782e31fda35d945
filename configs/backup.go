package configs

import (
	"fmt"
	"path/filepath"
	"regexp"
	"time"
)

var recipientForm = regexp.MustCompile(`^(age1|age1pq1)([02-9ac-hj-np-z]+)$`)

// isRecipient reports whether a key has the form of age's classic or post-quantum public keys.
func isRecipient(key string) bool {
	m := recipientForm.FindStringSubmatch(key)
	return m != nil && len(m[2]) == map[string]int{"age1": 58, "age1pq1": 1952}[m[1]]
}

func (k checker) backup(c *Config) {
	b := c.Backup
	if b.Dir == "" && len(b.Recipients) == 0 {
		return
	}
	k.assert(filepath.IsAbs(b.Dir), "backup.dir", "%q is not valid", b.Dir)
	k.assert(len(b.Recipients) >= 1 && len(b.Recipients) <= 16, "backup.recipients", "it has %d entries", len(b.Recipients))
	for i, r := range b.Recipients { // not quoted: it may be the private key
		k.assert(isRecipient(r), "backup.recipients", "entry %d is not a public key", i+1)
		k.assert(len(r) == len(b.Recipients[0]), "backup.recipients", "only one of entries 1 and %d is post-quantum, and age can't mix the two kinds", i+1)
	}
	k.assert(time.Duration(b.Every) >= time.Minute, "backup.every", "%q is too short", b.Every.String())
	k.assert(b.Keep >= 1, "backup.keep", "%d is too few", b.Keep)
}

func (b Backup) format() string {
	return fmt.Sprintf("{dir: %s, recipients: %s, every: %s, keep: %d}", text(b.Dir), list(b.Recipients, text), text(b.Every.String()), b.Keep)
}
