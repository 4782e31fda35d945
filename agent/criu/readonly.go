package criu

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/mnt"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// addReadOnly adds read-only mounts of those /proc paths to the images, where they are missing and this kernel has the
// path. The runtime creates such mounts only when a container starts, and the pod may have started on a kernel without
// the path. It is idempotent.
func addReadOnly(images string, paths []string) error {
	// IDs must be unique across all images. CRIU takes the mount whose parent is missing for the root, so that parent's is taken too.
	id := uint32(0)
	err := changeImages(images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		id = max(id, m.GetMntId(), m.GetParentMntId())
		return kept
	})
	if err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(images, mountsPrefix+"*"))
	if err != nil {
		return err
	}
	for _, file := range files {
		if id, err = addReadOnlyTo(file, paths, id); err != nil {
			return err
		}
	}
	return nil
}

func addReadOnlyTo(file string, paths []string, id uint32) (uint32, error) {
	header, messages, err := readImage(file)
	if err != nil {
		return id, err
	}
	mounts := map[string]*mnt.MntEntry{}
	for _, message := range messages {
		m := &mnt.MntEntry{}
		if err := proto.Unmarshal(message, m); err != nil {
			return id, err
		}
		mounts[filepath.Clean("/"+m.GetMountpoint())] = m
	}
	procfs, before := mounts["/proc"], len(messages)
	if procfs == nil {
		return id, nil
	}
	for _, path := range paths {
		if _, err := os.Lstat(path); mounts[path] != nil || errors.Is(err, os.ErrNotExist) {
			continue
		}
		id++
		below := strings.TrimPrefix(path, "/proc")
		m := proto.Clone(procfs).(*mnt.MntEntry)
		m.MntId, m.ParentMntId, m.Root, m.Mountpoint = new(id), procfs.MntId, new(below), new(procfs.GetMountpoint()+below)
		m.Flags = new(procfs.GetFlags() | unix.MS_RDONLY)
		message, err := proto.Marshal(m)
		if err != nil {
			return id, err
		}
		messages = append(messages, message)
	}
	if len(messages) == before {
		return id, nil
	}
	return id, writeImage(file, header, messages)
}
