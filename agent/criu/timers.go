package criu

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/drover-mesh/drover/internal/bounded"
)

// filesImage has an entry for each open file. For its format see criu/include/magic.h, images/fdinfo.proto and
// timerfd.proto.
const (
	filesImage  = "files.img"
	commonMagic = 0x54564319
	filesMagic  = 0x56303138
	timerField  = 12 // file_entry.tfd
)

// Fields of timerfd_entry.
const (
	ticksField = iota + 5
	settimeField
	secondsField
	nanosecondsField
	intervalField
	intervalNanosecondsField
)

// errImage means that an image is not in the format that CRIU writes.
var errImage = errors.New("not an image of open files")

// fixTimers edits the images so that a restore arms timerfds as they were. It is idempotent.
//
// An image holds a timer's remaining time, and a flag if it was set to an absolute time. To restore an absolute timer,
// CRIU 4.2 adds the clock's seconds without their fraction (timerfd_arm in pie/restorer.c). The timer would fire up to
// a second early, even if it was not armed. So it is made relative.
//
// A periodic timer that has fired since the freeze has no time remaining, and CRIU would not arm it again. So it gets
// one nanosecond.
func fixTimers(images string) error {
	path := filepath.Join(images, filesImage)
	data, err := bounded.ReadFile(path, maxImageSize)
	if errors.Is(err, os.ErrNotExist) {
		return nil // CRIU will report it
	}
	if err != nil {
		return err
	}
	fixes, err := timerFixes(data)
	if err != nil || len(fixes) == 0 {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for at, value := range fixes { // one byte each, so that a killed agent leaves a valid image
		if _, err := f.WriteAt([]byte{value}, int64(at)); err != nil {
			return fmt.Errorf("changing %s: %w", path, err)
		}
	}
	return nil
}

// timerFixes returns the bytes that must change in an image of open files, by offset.
func timerFixes(data []byte) (map[int]byte, error) {
	if len(data) < 8 || binary.LittleEndian.Uint32(data) != commonMagic || binary.LittleEndian.Uint32(data[4:]) != filesMagic {
		return nil, errImage
	}
	fixes := map[int]byte{}
	for at := 8; at < len(data); {
		if len(data)-at < 4 {
			return nil, errImage
		}
		size := int(binary.LittleEndian.Uint32(data[at:]))
		at += 4
		if size > len(data)-at {
			return nil, errImage
		}
		err := fields(data[at:at+size], at, func(field protowire.Number, start, end int) error {
			if field != timerField {
				return nil
			}
			timer, n := protowire.ConsumeBytes(data[start:end])
			if n < 0 {
				return errImage
			}
			return fixTimer(timer, end-len(timer), fixes)
		})
		if err != nil {
			return nil, err
		}
		at += size
	}
	return fixes, nil
}

// fixTimer adds the changes for the timer at an offset. A timer that is cancelled when the wall clock is set must stay
// absolute.
func fixTimer(timer []byte, offset int, fixes map[int]byte) error {
	values, places := map[protowire.Number]uint64{}, map[protowire.Number]int{}
	err := fields(timer, offset, func(field protowire.Number, start, end int) error {
		if field < ticksField || field > intervalNanosecondsField {
			return nil
		}
		value, n := protowire.ConsumeVarint(timer[start-offset : end-offset])
		if n < 0 {
			return errImage
		}
		values[field], places[field] = value, start
		return nil
	})
	if err != nil || len(places) < intervalNanosecondsField-ticksField+1 {
		return errors.Join(err, errImage)
	}
	fix := func(field protowire.Number, from, to byte) {
		if at := places[field]; timer[at-offset] == from {
			fixes[at] = to
		}
	}
	fix(settimeField, unix.TFD_TIMER_ABSTIME, 0)
	left, again := values[secondsField]+values[nanosecondsField], values[intervalField]+values[intervalNanosecondsField]
	if left == 0 && again > 0 && values[ticksField] > 0 {
		fix(nanosecondsField, 0, 1)
	}
	return nil
}

// fields calls visit for each field of the message at an offset, with the range of the field's value.
func fields(message []byte, offset int, visit func(field protowire.Number, start, end int) error) error {
	for at := 0; at < len(message); {
		field, kind, n := protowire.ConsumeTag(message[at:])
		if n < 0 {
			return errImage
		}
		at += n
		size := protowire.ConsumeFieldValue(field, kind, message[at:])
		if size < 0 {
			return errImage
		}
		if err := visit(field, offset+at, offset+at+size); err != nil {
			return err
		}
		at += size
	}
	return nil
}
