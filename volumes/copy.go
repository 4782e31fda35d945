package volumes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/internal/inodes"
)

// Copy replaces the content of an upper with a copy of another directory. The upper must not be mounted, nor the source change
// meanwhile. Holes are preserved, and blocks are shared where the file system supports it, as XFS and Btrfs do. Copy does not
// sync to disk: see SyncFS. On an image of package inodes, files get the inode numbers that [Apply] noted, or else their own,
// and the birth times that it noted.
func Copy(ctx context.Context, from, to string) error {
	var c copier
	upper, err := filepath.EvalSymlinks(to)
	if err == nil {
		err = c.copyTree(ctx, from, upper)
	}
	if err == nil {
		err = inodes.SetBirths(ctx, upper, c.births)
	}
	if err != nil {
		return fmt.Errorf("copying %s to %s: %w", from, to, explainFull(err, to))
	}
	return nil
}

func (c *copier) copyTree(ctx context.Context, from, upper string) error {
	if err := checkNotMounted(upper); err != nil {
		return err
	}
	all, err := Scan(ctx, from)
	if err != nil {
		return err
	}
	source, err := openTree(from)
	if err != nil {
		return err
	}
	defer source.close()
	target, err := openTree(upper)
	if err != nil {
		return err
	}
	defer target.close()
	if err := target.empty(upper); err != nil {
		return err
	}
	c.from, c.to, c.names = source, newPlacer(target, true), make(map[uint64]string)
	if c.to.numbers, err = openNumbers(target); err != nil {
		return err
	}
	defer c.to.numbers.close()
	for _, name := range all.order {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := c.file(ctx, name, all.files[name]); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := c.to.renumberAll(ctx, upper); err != nil {
		return err
	}
	if c.births, err = c.to.wrongBirths(); err != nil {
		return err
	}
	return c.to.finish()
}

type copier struct {
	from   *tree
	to     *placer
	names  map[uint64]string // by inode: the first name of each hard-linked file
	births []inodes.Birth    // to set once the trees are closed
}

// file copies a file of any type.
func (c *copier) file(ctx context.Context, name string, r record) error {
	if r.linked() {
		if first, ok := c.names[r.ino]; ok {
			return c.to.place(&entry{path: name, hard: true, link: first}, nil)
		}
		c.names[r.ino] = name
	}
	e := &entry{path: name, rdev: r.rdev}
	if err := c.from.complete(e, r); err != nil {
		return err
	}
	if c.to.numbers != nil && !e.isDevice() {
		ino, inoErr := c.from.noted(name, inodeXattr)
		born, bornErr := c.from.noted(name, birthXattr)
		if err := cmp.Or(inoErr, bornErr); err != nil {
			return err
		}
		e.ino, e.xattrs = cmp.Or(ino, r.ino), withBirth(e.xattrs, int64(born))
	}
	return c.to.place(e, func(to *os.File) error {
		from, err := c.from.openRecorded(name, r)
		if err != nil {
			return err
		}
		defer from.Close()
		return copyContent(ctx, to, from, r.size)
	})
}

// copyContent fills an empty file.
func copyContent(ctx context.Context, to, from *os.File, size int64) error {
	const step = 64 << 20 // bytes to copy between two checks of the context
	for at := int64(0); ctx.Err() == nil; {
		data, hole, err := nextData(from, at)
		if err != nil {
			return err
		}
		if data >= size {
			return to.Truncate(size)
		}
		at = min(hole, size, data+step)
		if err := copyRange(to, data, from, data, at-data); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// copyRange copies length bytes. Between files, package io uses copy_file_range(2), which shares blocks where it can.
func copyRange(to *os.File, offset int64, from *os.File, at, length int64) error {
	if _, err := to.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	if _, err := from.Seek(at, io.SeekStart); err != nil {
		return err
	}
	_, err := io.CopyN(to, from, length)
	return err
}
