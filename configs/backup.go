package configs

import (
	"fmt"
	"path/filepath"
	"regexp"
	"time"
)

var recipientForm = regexp.MustCompile(`^age1[02-9ac-hj-np-z]{58}$`)

func (k checker) backup(c *Config) {
	b := c.Backup
	if b.Dir == "" && len(b.Recipients) == 0 {
		return
	}
	k.assert(filepath.IsAbs(b.Dir), "backup.dir", "%q is not valid", b.Dir)
	k.assert(len(b.Recipients) >= 1 && len(b.Recipients) <= 16, "backup.recipients", "it has %d entries", len(b.Recipients))
	for i, r := range b.Recipients { // not quoted: it may be the private key
		k.assert(recipientForm.MatchString(r), "backup.recipients", "entry %d is not a public key", i+1)
	}
	k.assert(time.Duration(b.Every) >= time.Minute, "backup.every", "%q is too short", b.Every.String())
	k.assert(b.Keep >= 1, "backup.keep", "%d is too few", b.Keep)
}

func (b Backup) format() string {
	return fmt.Sprintf("{dir: %s, recipients: %s, every: %s, keep: %d}", text(b.Dir), list(b.Recipients, text), text(b.Every.String()), b.Keep)
}
