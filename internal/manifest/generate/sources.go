package generate

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/internal/manifest"
)

// Sources name the keys and values of a ConfigMap or Secret, as kubectl's flags do.
type Sources struct {
	Literals []string // KEY=VALUE
	Files    []string // [KEY=]PATH; a directory stands for its files
	EnvFiles []string
}

var errTooLarge = fmt.Errorf("the values are larger than the limit of %d KiB: keep large files in an image or a volume", manifest.MaxObjectSize>>10)

// values collects keys. No error quotes a value.
type values struct {
	data map[string][]byte
	size int
}

func (s Sources) read() (map[string][]byte, error) {
	v := values{data: map[string][]byte{}}
	for i, literal := range s.Literals {
		key, value, ok := strings.Cut(literal, "=")
		if !ok {
			return nil, fmt.Errorf("--from-literal number %d is not KEY=VALUE", i+1)
		}
		if err := v.add(key, []byte(value)); err != nil {
			return nil, err
		}
	}
	for _, source := range s.Files {
		if err := v.addPath(source); err != nil {
			return nil, err
		}
	}
	for _, path := range s.EnvFiles {
		text, err := readFile(path)
		if err != nil {
			return nil, err
		}
		if err := v.addVariables(text); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return v.data, nil
}

func (v *values) add(key string, value []byte) error {
	if len(validation.IsConfigMapKey(key)) > 0 {
		return fmt.Errorf("the key %.64q must have 1 to 253 letters, digits, '-', '_' or '.'", key)
	}
	if _, twice := v.data[key]; twice {
		return fmt.Errorf("the key %s is given twice", key)
	}
	if v.size += len(key) + len(value); v.size > manifest.MaxObjectSize {
		return errTooLarge
	}
	v.data[key] = value
	return nil
}

func (v *values) addPath(source string) error {
	key, path, named := strings.Cut(source, "=")
	if !named {
		key, path = filepath.Base(source), source
	}
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return v.addFile(key, path)
	}
	if named {
		return fmt.Errorf("%s is a directory, so it can't have the key %.64q", path, key)
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		file := filepath.Join(path, e.Name())
		if info, statErr := os.Stat(file); err == nil && statErr == nil && info.Mode().IsRegular() {
			err = v.addFile(e.Name(), file)
		}
	}
	return err
}

func (v *values) addFile(key, path string) error {
	content, err := readFile(path)
	if err != nil {
		return err
	}
	return v.add(key, content)
}

// readFile also reads a pipe, such as /dev/stdin.
func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, manifest.MaxObjectSize+1))
	if len(content) > manifest.MaxObjectSize {
		return nil, fmt.Errorf("%s: %w", path, errTooLarge)
	}
	return content, err
}

// addVariables reads lines of KEY=VALUE. As in kubectl, quotes are part of the value, and KEY alone takes it from the environment.
func (v *values) addVariables(text []byte) error {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return errors.New("it is not text in UTF-8")
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		line = strings.TrimLeft(strings.TrimSuffix(line, "\r"), " \t")
		if strings.Contains(line, "\r") {
			return fmt.Errorf("line %d has a carriage return in it: end lines with a line feed", i+1)
		}
		if line == "" || line[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			value, ok = os.LookupEnv(key)
		}
		if !ok || len(validation.IsConfigMapKey(key)) > 0 { // it may be the rest of a secret value
			return fmt.Errorf("line %d is not KEY=VALUE; a value has one line, and a key no space or \"export\" before it", i+1)
		}
		if err := v.add(key, []byte(value)); err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return nil
}
