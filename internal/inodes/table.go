package inodes

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"
)

// What format makes. The offsets and flags are in the kernel's Documentation/filesystems/ext4.
const (
	blockSize = 4096
	inodeSize = 256

	superStart, superSize = 1024, 1024
	superInodes           = 0x00
	superLogBlockSize     = 0x18
	superInodesPerGroup   = 0x28
	superInodeSize        = 0x58
	superIncompat         = 0x60
	superROCompat         = 0x64
	superUUID             = 0x68
	superDescriptorSize   = 0xfe
	superChecksumSeed     = 0x270

	incompatRecover, incompatMetaGroups, incompat64Bit, incompatSeed = 0x4, 0x10, 0x80, 0x2000
	roCompatChecksums                                                = 0x400

	groupTableLow, groupTableHigh = 0x08, 0x28

	inodeGeneration                     = 0x64
	inodeChecksumLow, inodeChecksumHigh = 0x7c, 0x82
	inodeBirth                          = 0x90
)

type blockDevice interface {
	io.ReaderAt
	io.WriterAt
}

// inodeTable edits the inodes of an unmounted image. debugfs could, but it first reads every bitmap, while the pod is paused.
type inodeTable struct {
	device           blockDevice
	inodes, perGroup uint64
	descriptorSize   uint64
	checksums        bool
	seed             uint32
}

func writeBirths(device blockDevice, births []Birth) error {
	table, err := openTable(device)
	if err != nil {
		return err
	}
	for _, b := range births {
		if err := table.setBirth(b); err != nil {
			return fmt.Errorf("inode %d: %w", b.Inode, err)
		}
	}
	return nil
}

func openTable(device blockDevice) (inodeTable, error) {
	le, super := binary.LittleEndian, make([]byte, superSize)
	if _, err := device.ReadAt(super, superStart); err != nil {
		return inodeTable{}, err
	}
	t := inodeTable{
		device: device, inodes: uint64(le.Uint32(super[superInodes:])), perGroup: uint64(le.Uint32(super[superInodesPerGroup:])),
		descriptorSize: 32, checksums: le.Uint32(super[superROCompat:])&roCompatChecksums != 0, seed: crc(^uint32(0), super[superUUID:][:16]),
	}
	incompat := le.Uint32(super[superIncompat:])
	if incompat&incompat64Bit != 0 {
		t.descriptorSize = uint64(le.Uint16(super[superDescriptorSize:]))
	}
	if incompat&incompatSeed != 0 {
		t.seed = le.Uint32(super[superChecksumSeed:])
	}
	switch {
	case incompat&incompatRecover != 0:
		return t, errors.New("the image was not unmounted cleanly; is the disk full?")
	case incompat&incompatMetaGroups != 0, t.perGroup == 0, 1024<<le.Uint32(super[superLogBlockSize:]) != blockSize, le.Uint16(super[superInodeSize:]) != inodeSize:
		return t, errors.New("the image has an unknown layout; check the features in /etc/mke2fs.conf")
	}
	return t, nil
}

// offset returns where an inode is on the device.
func (t inodeTable) offset(inode uint64) (int64, error) {
	if inode < firstInode || inode > t.inodes {
		return 0, errors.New("the image has no such file")
	}
	group, index := (inode-1)/t.perGroup, (inode-1)%t.perGroup
	descriptor := make([]byte, 64)
	_, err := t.device.ReadAt(descriptor[:min(t.descriptorSize, 64)], int64(blockSize+group*t.descriptorSize))
	block := uint64(binary.LittleEndian.Uint32(descriptor[groupTableHigh:]))<<32 | uint64(binary.LittleEndian.Uint32(descriptor[groupTableLow:]))
	return int64(block*blockSize + index*inodeSize), err
}

// setBirth writes only to an inode that has the expected time and checksum. An inode is within one sector, so a crash can't tear it.
func (t inodeTable) setBirth(b Birth) error {
	at, err := t.offset(b.Inode)
	if err != nil {
		return err
	}
	var raw [inodeSize]byte
	if _, err := t.device.ReadAt(raw[:], at); err != nil {
		return err
	}
	if raw != t.withBirth(raw, b.Inode, b.From) {
		return errors.New("the image does not hold what the kernel has reported")
	}
	raw = t.withBirth(raw, b.Inode, b.To)
	_, err = t.device.WriteAt(raw[:], at)
	return err
}

// withBirth returns an inode with another birth time, and the checksum for that.
func (t inodeTable) withBirth(raw [inodeSize]byte, inode uint64, nanoseconds int64) [inodeSize]byte {
	le, born := binary.LittleEndian, time.Unix(0, nanoseconds)
	epoch := (born.Unix() - int64(int32(born.Unix()))) >> 32 & 3 // extends the seconds beyond 2038
	le.PutUint32(raw[inodeBirth:], uint32(born.Unix()))
	le.PutUint32(raw[inodeBirth+4:], uint32(born.Nanosecond())<<2|uint32(epoch))
	if t.checksums {
		le.PutUint16(raw[inodeChecksumLow:], 0)
		le.PutUint16(raw[inodeChecksumHigh:], 0)
		sum := crc(t.seed, le.AppendUint32(nil, uint32(inode)), raw[inodeGeneration:][:4], raw[:])
		le.PutUint16(raw[inodeChecksumLow:], uint16(sum))
		le.PutUint16(raw[inodeChecksumHigh:], uint16(sum>>16))
	}
	return raw
}

// crc is the kernel's crc32c, which unlike Go's inverts neither its seed nor its result.
func crc(sum uint32, parts ...[]byte) uint32 {
	for _, p := range parts {
		sum = ^crc32.Update(^sum, crc32.MakeTable(crc32.Castagnoli), p)
	}
	return sum
}
