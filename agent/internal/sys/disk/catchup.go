package disk

import (
	"bytes"
	"io"
	"math"
	"os"
)

// CatchUp makes the log file to equal to from. It only appends, unless from has been rotated since the last call.
func CatchUp(to, from string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer dst.Close()
	size, err := dst.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	const compared = 256 // bytes; each line has a time in nanoseconds
	have, want := make([]byte, min(size, compared)), make([]byte, min(size, compared))
	_, err = dst.ReadAt(have, size-int64(len(have)))
	if _, other := src.ReadAt(want, size-int64(len(want))); err != nil || other != nil || !bytes.Equal(have, want) {
		size = 0
	}
	if err := dst.Truncate(size); err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(dst, size), io.NewSectionReader(src, size, math.MaxInt64))
	return err
}
