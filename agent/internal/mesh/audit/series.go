package audit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// A series is a file of lines and its predecessors: PATH, then PATH.1 and so on, from new to old.
type series struct {
	path  string
	limit int64 // bytes per file
}

// append writes a whole line or nothing. It opens the file each time, so an operator may move or delete it.
func (s *series) append(line []byte) (err error) {
	info, err := os.Stat(s.path)
	var size int64
	switch {
	case err != nil:
		err = os.MkdirAll(filepath.Dir(s.path), 0o700)
	case info.Size()+int64(len(line)) > s.limit:
		err = s.rotate()
	default:
		size = info.Size()
	}
	if err != nil {
		return err
	}
	f, err := os.OpenFile(s.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var last [1]byte
	if _, err := f.ReadAt(last[:], max(size-1, 0)); err == nil && last[0] != '\n' { // a power cut tore the last line
		line = append([]byte{'\n'}, line...)
	}
	if _, err := f.Write(line); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	return nil
}

func (s *series) rotate() error {
	for age := oldFiles; age > 0; age-- {
		if err := os.Rename(s.name(age-1), s.name(age)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (s *series) name(age int) string {
	if age == 0 {
		return s.path
	}
	return s.path + "." + strconv.Itoa(age)
}
