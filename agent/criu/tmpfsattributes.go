package criu

import (
	"archive/tar"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// xattrRecord begins the PAX record of an extended attribute. Its name and value are in hexadecimal, since both can hold any
// bytes.
const xattrRecord = "DROVER.xattr."

// maxXattr is the kernel's limit on a value and on the list of names, in bytes (xattr(7)).
const maxXattr = 64 << 10

// isPodXattr reports whether an extended attribute is one that a pod sets. Others, such as SELinux labels, belong to the host.
func isPodXattr(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

// withPath calls do with a path that stays inside root, provided that do follows no link at its end.
func withPath(root *os.Root, name string, do func(path string) error) error {
	parent, err := openParent(root, name)
	if err != nil {
		return err
	}
	defer parent.Close()
	return do(fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), filepath.Base(name)))
}

// packXattrs adds a file's extended attributes, which include its ACLs, to its header.
func packXattrs(root *os.Root, h *tar.Header) error {
	return withPath(root, h.Name, func(path string) error {
		if size, _ := unix.Llistxattr(path, nil); size <= 0 {
			return nil
		}
		buffer := make([]byte, maxXattr)
		size, err := unix.Llistxattr(path, buffer)
		if err != nil {
			return fmt.Errorf("listing the extended attributes of %s: %w", h.Name, err)
		}
		for name := range strings.SplitSeq(string(buffer[:size]), "\x00") {
			if !isPodXattr(name) {
				continue
			}
			if size, err = unix.Lgetxattr(path, name, buffer); err != nil {
				return fmt.Errorf("reading the extended attribute %q of %s: %w", name, h.Name, err)
			}
			h.PAXRecords[xattrRecord+hex.EncodeToString([]byte(name))] = "x" + hex.EncodeToString(buffer[:size]) // tar drops empty values
		}
		return nil
	})
}

// unpackAttributes sets the extended attributes and times of unpacked files. It runs last, because a new file changes its
// directory's time and inherits its default ACL.
func unpackAttributes(root *os.Root, headers []*tar.Header) error {
	for _, h := range headers {
		if h.Typeflag == tar.TypeLink {
			continue
		}
		if err := withPath(root, filepath.Clean(h.Name), func(path string) error { return setAttributes(path, h) }); err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
	return nil
}

func setAttributes(path string, h *tar.Header) error {
	for key, text := range h.PAXRecords {
		encoded, ok := strings.CutPrefix(key, xattrRecord)
		if !ok {
			continue
		}
		name, err := hex.DecodeString(encoded)
		value, valueErr := hex.DecodeString(strings.TrimPrefix(text, "x"))
		if err != nil || valueErr != nil || !isPodXattr(string(name)) {
			return fmt.Errorf("the record %q is not an extended attribute of a pod", key)
		}
		// A tmpfs has user attributes only since Linux 6.6.
		if err := unix.Lsetxattr(path, string(name), value, 0); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("setting the extended attribute %q: %w", name, err)
		}
	}
	accessed := h.AccessTime
	if accessed.IsZero() {
		accessed = h.ModTime
	}
	times := []unix.Timespec{unix.NsecToTimespec(accessed.UnixNano()), unix.NsecToTimespec(h.ModTime.UnixNano())}
	return os.NewSyscallError("utimensat", unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW))
}
