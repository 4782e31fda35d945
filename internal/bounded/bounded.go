// Package bounded reads files of limited size, so that a damaged or received file can't exhaust memory.
package bounded

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
)

// ErrTooLarge means that a file is larger than its format allows.
var ErrTooLarge = errors.New("file too large")

// ReadFile is [os.ReadFile] for a file of at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	limit = min(limit, math.MaxInt64-1) // one more byte is read
	if info.Size() <= limit {
		content := bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
		if n, err := content.ReadFrom(io.LimitReader(f, limit+1)); n <= limit { // the file may grow, or be a device
			return content.Bytes(), err
		}
	}
	return nil, fmt.Errorf("reading %s: %w: the limit is %d bytes", path, ErrTooLarge, limit)
}

// MaxRecord limits the stored files that have no limit of their own. Most hold a few KiB, but some grow with a pod's memory
// or an image's directories, and earlier versions wrote them without a limit.
const MaxRecord = 1 << 30

// ReadRecord is [ReadFile] with the limit [MaxRecord].
func ReadRecord(path string) ([]byte, error) { return ReadFile(path, MaxRecord) }
