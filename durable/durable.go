// Package durable writes small files safely. After a power loss a file has either its old or its new content, and a write that
// has returned is never undone.
//
// On Linux, a file's content is on disk once fsync(2) of the file has returned. Its name is on disk once fsync of the directory
// has returned. ext4 often does both at once, but no file system promises it.
package durable

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Draft is the suffix of the temporary file that WriteFile renames into place. A crash can leave one behind; the next WriteFile
// of the same path replaces it.
const Draft = ".new"

// WriteFile creates or replaces the file at path atomically: a reader sees either the old content or all of the new. Once
// WriteFile has returned nil, the new content survives a power loss. The caller must not write the same path concurrently.
func WriteFile(path string, data []byte, mode os.FileMode) error {
	draft := path + Draft
	if err := os.Remove(draft); err != nil && !errors.Is(err, os.ErrNotExist) { // a leftover may have a different mode
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err := Create(draft, data, mode); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err := Rename(draft, path); err != nil {
		return errors.Join(fmt.Errorf("writing %s: %w", path, err), os.Remove(draft))
	}
	return nil
}

// Replace is like WriteFile but does not wait for the disk. If the process is killed, the file has the old content or all of
// the new, unlike with os.WriteFile, which truncates it first. A power loss may leave the file empty.
func Replace(path string, data []byte, mode os.FileMode) error {
	draft := path + Draft
	if err := os.WriteFile(draft, data, mode); err != nil {
		return err
	}
	return os.Rename(draft, path)
}

// Create writes a new file, which must not exist yet, and removes it again on failure. The content is durable on return. The
// name is durable only after the directory is synced, for example by Rename.
func Create(path string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// Rename is a durable os.Rename. The caller must have synced the file first. If only the directory sync fails, the error says
// so; the new name then exists but may not survive a power loss.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(to)); err != nil {
		return err
	}
	if filepath.Dir(from) != filepath.Dir(to) {
		return SyncDir(filepath.Dir(from))
	}
	return nil
}

// MkdirAll is a durable os.MkdirAll: every directory that it creates survives a power loss.
func MkdirAll(dir string, mode os.FileMode) error {
	var made []string
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		if _, err := os.Stat(at); err == nil || at == filepath.Dir(at) {
			break
		}
		made = append(made, at)
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	for i := len(made) - 1; i >= 0; i-- { // outermost first
		if err := SyncDir(filepath.Dir(made[i])); err != nil {
			return err
		}
	}
	return nil
}

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("syncing directory %s: %w", dir, err)
	}
	return nil
}
