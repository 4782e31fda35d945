package criu

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/internal/bounded"
)

// maxImageSize limits an image that is read whole, in bytes. The largest is a pagemap, with some 20 bytes for each run of pages.
const maxImageSize = 1 << 30

// imageHeaderSize is the size of the two magic numbers that identify an image's type (criu/include/magic.h).
const imageHeaderSize = 8

// readImage reads the header and the messages of an image.
func readImage(path string) (header []byte, messages [][]byte, err error) {
	data, err := bounded.ReadFile(path, maxImageSize)
	if err != nil {
		return nil, nil, err
	}
	size := imageHeaderSize
	if filepath.Base(path) == inventory { // the inventory has only one magic number (img_write_magic in criu/image.c)
		size = 4
	}
	if len(data) < size {
		return nil, nil, fmt.Errorf("reading %s: %w", path, errPagemap)
	}
	err = eachMessage(data[size:], func(message []byte) error {
		messages = append(messages, message)
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return data[:size], messages, nil
}

// writeImage replaces an image atomically.
func writeImage(path string, header []byte, messages [][]byte) error {
	data := header[:len(header):len(header)]
	for _, m := range messages {
		data = append(binary.LittleEndian.AppendUint32(data, uint32(len(m))), m...)
	}
	next := filepath.Join(filepath.Dir(path), "new-"+filepath.Base(path)) // not the name of an image, in case this process is killed
	if err := os.WriteFile(next, data, 0o600); err != nil {
		return err
	}
	return os.Rename(next, path)
}

// edit is what happens to a message.
type edit int

const (
	kept edit = iota // unchanged
	changed
	dropped
)

// changeImage passes each message of an image to decide, decoded into m, and rewrites the image if anything changed.
func changeImage[M proto.Message](path string, m M, decide func(M) edit) error {
	header, messages, err := readImage(path)
	if err != nil {
		return err
	}
	var next [][]byte
	differs := false
	for _, message := range messages {
		if err := proto.Unmarshal(message, m); err != nil {
			return fmt.Errorf("reading %s: %w: %w", path, errPagemap, err)
		}
		edit := decide(m)
		if edit == changed {
			if message, err = proto.Marshal(m); err != nil {
				return fmt.Errorf("changing %s: %w", path, err)
			}
		}
		if edit != dropped {
			next = append(next, message)
		}
		differs = differs || edit != kept
	}
	if !differs {
		return nil
	}
	return writeImage(path, header, next)
}

// changeImages calls changeImage for all images whose names have the prefix.
func changeImages[M proto.Message](dir, prefix string, m M, decide func(M) edit) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), prefix) {
			continue
		}
		if err := changeImage(filepath.Join(dir, f.Name()), m, decide); err != nil {
			return err
		}
	}
	return nil
}
