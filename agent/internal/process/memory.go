package process

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Bits of an entry of proc_pid_pagemap(5).
const (
	pageGuard   = 1 << 58
	pageOfFile  = 1 << 61
	pageSwapped = 1 << 62
	pagePresent = 1 << 63
)

const (
	pagemapEntry = 8   // bytes
	memoryBatch  = 256 // pages
)

// CopyMemory writes the private pages that a process has written to, in the order of their addresses. It skips the others, because
// reading them would allocate memory.
func CopyMemory(w io.Writer, pid int) error {
	smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	if err != nil {
		return err
	}
	c := memoryCopy{w: w, page: int64(os.Getpagesize()), buffer: make([]byte, memoryBatch*os.Getpagesize())}
	if c.pagemap, err = os.Open(fmt.Sprintf("/proc/%d/pagemap", pid)); err != nil {
		return err
	}
	defer c.pagemap.Close()
	if c.mem, err = os.Open(fmt.Sprintf("/proc/%d/mem", pid)); err != nil {
		return err
	}
	defer c.mem.Close()
	var start, end int64 // of what is left of the current mapping
	for line := range strings.Lines(string(smaps)) {
		switch name, value, _ := strings.Cut(line, " "); {
		case !strings.HasSuffix(name, ":"):
			if _, err := fmt.Sscanf(name, "%x-%x", &start, &end); err != nil { // [vsyscall]
				start, end = 0, 0
			}
		case (name == "Anonymous:" || name == "Swap:" || name == "Private_Hugetlb:") && strings.TrimSpace(value) != "0 kB":
			for ; start < end; start += memoryBatch * c.page {
				if err := c.batch(start, min(memoryBatch, (end-start)/c.page)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

type memoryCopy struct {
	w            io.Writer
	pagemap, mem *os.File
	page         int64
	entries      [memoryBatch * pagemapEntry]byte
	buffer       []byte
}

func (c *memoryCopy) batch(start, pages int64) error {
	if _, err := c.pagemap.ReadAt(c.entries[:pages*pagemapEntry], start/c.page*pagemapEntry); errors.Is(err, io.EOF) {
		return unix.ESRCH // its address space is gone
	} else if err != nil {
		return err
	}
	for i := int64(0); i < pages; i++ {
		first := i
		for i < pages && c.written(i) {
			i++
		}
		if i == first {
			continue
		}
		n, err := c.mem.ReadAt(c.buffer[:(i-first)*c.page], start+first*c.page)
		if errors.Is(err, unix.EIO) || errors.Is(err, io.EOF) { // unmapped meanwhile: continue after that page
			i = first + int64(n)/c.page
		} else if err != nil {
			return err
		}
		if _, err := c.w.Write(c.buffer[:n]); err != nil {
			return err
		}
	}
	return nil
}

func (c *memoryCopy) written(page int64) bool {
	entry := binary.NativeEndian.Uint64(c.entries[page*pagemapEntry:])
	return entry&(pagePresent|pageSwapped) != 0 && entry&(pageOfFile|pageGuard) == 0
}
