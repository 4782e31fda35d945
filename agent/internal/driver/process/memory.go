package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
)

const memoryBatch = 256 // pages

// CopyMemory writes the private pages that a process has written to, in the order of their addresses. It skips the others, because
// reading them would allocate memory.
func CopyMemory(ctx context.Context, w io.Writer, pid int) error {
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
				if err := c.batch(ctx, start, min(memoryBatch, (end-start)/c.page)); err != nil {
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
	entries      [memoryBatch]uint64
	buffer       []byte
}

func (c *memoryCopy) batch(ctx context.Context, start, pages int64) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if n, err := pagetable.Read(int(c.pagemap.Fd()), uint64(start), c.entries[:pages]); err != nil {
		return err
	} else if int64(n) < pages {
		return unix.ESRCH // its address space is gone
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
	return pagetable.Populated(c.entries[page]) && c.entries[page]&pagetable.File == 0
}
