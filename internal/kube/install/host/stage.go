package host

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/durable"
)

// libraries matches the directory that holds the loader and libraries of CRIU and the other C programs. Its name has a hash of
// its content, so an upgrade never gives a program a mix of old and new libraries.
const libraries = "lib-*"

// Stage copies the image's programs into a directory of the node. Each is replaced atomically, because it may be running.
func Stage(from, to string) error {
	current, _ := filepath.Glob(filepath.Join(from, libraries)) // the pattern is valid
	for _, dir := range current {
		if err := copyFiles(dir, filepath.Join(to, filepath.Base(dir))); err != nil {
			return err
		}
	}
	if err := copyFiles(from, to); err != nil {
		return err
	}
	staged, _ := filepath.Glob(filepath.Join(to, libraries))
	for _, dir := range staged {
		if _, err := os.Stat(filepath.Join(from, filepath.Base(dir))); errors.Is(err, fs.ErrNotExist) {
			if err := os.RemoveAll(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

func copyFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	if err == nil {
		err = durable.MkdirAll(to, 0o700)
	}
	if err != nil {
		return fmt.Errorf("installing drover's programs: %w", err)
	}
	for _, e := range entries {
		if e.Type().IsRegular() {
			if err := copyProgram(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func copyProgram(from, to string) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(to); err == nil && bytes.Equal(old, program) {
		return nil
	}
	return durable.WriteFile(to, program, 0o755)
}

// link creates or replaces a symbolic link atomically.
func link(target, path string) error {
	draft := path + durable.Draft
	if err := remove(draft); err != nil {
		return err
	}
	if err := os.Symlink(target, draft); err != nil {
		return err
	}
	return durable.Rename(draft, path)
}

// remove removes a file if it exists.
func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

const maxConfig = 1 << 20 // bytes

// readConfig reads a configuration file of containerd or the CNI. A missing file is empty.
func readConfig(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxConfig+1))
	if len(data) > maxConfig {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxConfig)
	}
	return data, err
}

// writeConfig replaces someone else's file atomically. It keeps the file's mode, and follows a symbolic link.
func writeConfig(path string, data []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return durable.WriteFile(path, data, 0o644)
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	return durable.WriteFile(path, data, info.Mode().Perm())
}
