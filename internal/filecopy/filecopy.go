// Package filecopy copies single files.
package filecopy

import (
	"errors"
	"io"
	"os"
)

// Private copies a file to a new one, which only its owner may read. It does not sync.
func Private(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
