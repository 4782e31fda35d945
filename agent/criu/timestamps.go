package criu

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// The image tcp-stream-ID.img holds the state of a connection, followed by its unsent and unread data; see
// criu/image-desc.c and images/tcp-stream.proto.
const (
	streamPrefix   = "tcp-stream-"
	timestampField = 9 // tcp_stream_entry.timestamp
	maxStreamHead  = 512
)

// fixTimestamps keeps the TCP timestamp clocks of connections in milliseconds. Since Linux 6.7 the lowest bit of the
// restored value selects microseconds (TCP_TIMESTAMP in net/ipv4/tcp.c), but older kernels dump any value in that bit.
// The peer would eventually take the connection's segments for old ones, and drop them. It is idempotent.
func fixTimestamps(images string) error {
	files, err := os.ReadDir(images)
	if err != nil {
		return err
	}
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), streamPrefix) {
			continue
		}
		if err := fixTimestamp(filepath.Join(images, f.Name())); err != nil {
			return fmt.Errorf("changing %s: %w", f.Name(), err)
		}
	}
	return nil
}

func fixTimestamp(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	data := make([]byte, maxStreamHead)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	const begin = imageHeaderSize + 4
	if n < begin || binary.LittleEndian.Uint32(data[imageHeaderSize:]) > uint32(n-begin) {
		return errPagemap
	}
	end := begin + int(binary.LittleEndian.Uint32(data[imageHeaderSize:]))
	return fields(data[begin:end], begin, func(field protowire.Number, start, _ int) error {
		if field != timestampField || data[start]&1 == 0 {
			return nil
		}
		_, err := f.WriteAt([]byte{data[start] &^ 1}, int64(start))
		return err
	})
}
