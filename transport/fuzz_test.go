package transport

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// Only an empty flow ends cleanly, and a segment is exactly the bytes that were consumed.
func FuzzNextSegment(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01\x00\x00\x00\x02abc"))
	f.Add([]byte("\x00\x00\x00\x01\x00\x00\x00\x02"))
	f.Add([]byte("\x00\x00\x00\x01\xff\xff\xff\xff"))
	buffer := make([]byte, segmentSize)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		s, err := nextSegment(r, buffer)
		require.Equal(t, len(data) == 0, errors.Is(err, io.EOF))
		if err == nil {
			require.Equal(t, data[segmentHeader:len(data)-r.Len()], s.content)
		}
	})
}
