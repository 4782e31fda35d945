package host

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
)

const (
	plugin      = "drover-cni"
	pluginEntry = `{"type": "` + plugin + `"}`
)

// CNI is where the node's CNI has its files.
type CNI struct {
	ConfDir, BinDir string
	// MovableDir, if set, has the configuration for the pods of the RuntimeClass.
	MovableDir string `json:",omitempty"`
}

const savedCNI = "cni.json"

// Save records c in a directory, so that a restarting agent need not ask containerd.
func (c CNI) Save(dir string) error {
	data, err := json.Marshal(c)
	if err == nil {
		err = durable.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return err
	}
	if old, _ := os.ReadFile(filepath.Join(dir, savedCNI)); bytes.Equal(old, data) {
		return nil
	}
	return durable.WriteFile(filepath.Join(dir, savedCNI), data, 0o600)
}

// LoadCNI reads what [CNI.Save] has recorded.
func LoadCNI(dir string) (c CNI, err error) {
	data, err := os.ReadFile(filepath.Join(dir, savedCNI))
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(data, &c)
	return c, err
}

// files returns the network configurations in the order in which containerd tries them.
func (c CNI) files() ([]string, error) {
	entries, err := os.ReadDir(c.ConfDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var files []string
	for _, e := range entries {
		if !e.IsDir() && slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			files = append(files, filepath.Join(c.ConfDir, e.Name()))
		}
	}
	return files, err
}

// active returns the configuration that containerd uses: as it is, and with drover's plugin last.
func (c CNI) active() (file string, old, chained []byte, err error) {
	files, err := c.files()
	switch {
	case err != nil:
		return "", nil, nil, err
	case len(files) == 0:
		return "", nil, nil, fmt.Errorf("%s has no network configuration; install the cluster's CNI, or set cni.confDir", c.ConfDir)
	case filepath.Ext(files[0]) != ".conflist":
		return "", nil, nil, fmt.Errorf("%s configures a single plugin, so drover's can't be added; have the CNI write a .conflist", files[0])
	}
	if old, err = readConfig(files[0]); err == nil {
		chained, err = withPlugin(old)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", files[0], err)
	}
	return files[0], old, chained, err
}

// InstallPlugin copies drover's plugin from a directory to the CNI's.
func (c CNI) InstallPlugin(from string) error {
	if err := os.MkdirAll(c.BinDir, 0o755); err != nil {
		return err
	}
	return copyProgram(filepath.Join(from, plugin), filepath.Join(c.BinDir, plugin))
}

// Chain makes drover's plugin the last of the active configuration. A CNI rewrites that file when it restarts, so call this
// repeatedly. It installs the plugin from a directory if it is missing, because no pod could start then.
func (c CNI) Chain(from string) error {
	if !exists(filepath.Join(c.BinDir, plugin)) {
		if err := c.InstallPlugin(from); err != nil {
			return err
		}
	}
	file, old, chained, err := c.active()
	if err != nil || bytes.Equal(old, chained) {
		return err
	}
	return writeConfig(file, chained)
}

// Check returns the active configuration's file, or an error unless drover's plugin is the last in it.
func (c CNI) Check() (string, error) {
	file, old, chained, err := c.active()
	switch {
	case err != nil:
		return file, err
	case !bytes.Equal(old, chained):
		return file, &install.UnfitError{Reason: fmt.Sprintf("%s is not the last plugin in %s", plugin, file), Fix: install.KeepEntry}
	}
	_, err = os.Stat(filepath.Join(c.BinDir, plugin))
	return file, err
}

// Plugins returns the types of the CNI's own plugins in the active configuration.
func (c CNI) Plugins() (types []string, err error) {
	_, config, _, err := c.active()
	if err != nil {
		return nil, err
	}
	found, err := entries(config)
	for _, e := range found {
		if !e.ours {
			types = append(types, e.program)
		}
	}
	return types, err
}

// Unchain removes drover's plugin from every configuration.
func (c CNI) Unchain() error {
	files, err := c.files()
	if err != nil {
		return err
	}
	for _, file := range files {
		old, err := readConfig(file)
		if err != nil {
			return err
		}
		if !bytes.Contains(old, []byte(plugin)) {
			continue
		}
		plain, err := withoutPlugin(old)
		if err == nil {
			err = writeConfig(file, plain)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	return nil
}

// RemovePlugin removes the plugin's program. No configuration may name it any more.
func (c CNI) RemovePlugin() error { return remove(filepath.Join(c.BinDir, plugin)) }

// entry is an element of a configuration's "plugins", with its offsets in the text.
type entry struct {
	start, end int
	program    string
	ours       bool
}

// entries finds the plugins of a configuration. The file is edited as text, so that removing drover's restores it exactly.
func entries(conflist []byte) ([]entry, error) {
	if err := json.Unmarshal(conflist, &struct{}{}); err != nil {
		return nil, fmt.Errorf("it is not a JSON object: %w", err)
	}
	d := json.NewDecoder(bytes.NewReader(conflist))
	_, _ = d.Token() // the text is valid, so only a value of the wrong type can fail from here on
	var found []entry
	for d.More() {
		key, _ := d.Token()
		var value json.RawMessage
		if key != "plugins" {
			_ = d.Decode(&value)
			continue
		}
		if open, _ := d.Token(); open != json.Delim('[') {
			return nil, errors.New(`its "plugins" is not a list`)
		}
		for found = nil; d.More(); {
			var p struct{ Type string }
			if err := errors.Join(d.Decode(&value), json.Unmarshal(value, &p)); err != nil {
				return nil, fmt.Errorf("reading its plugins: %w", err)
			}
			end := int(d.InputOffset())
			found = append(found, entry{start: end - len(value), end: end, program: p.Type, ours: p.Type == plugin})
		}
		_, _ = d.Token()
	}
	if !slices.ContainsFunc(found, func(e entry) bool { return !e.ours }) {
		return nil, errors.New("it has no plugin that sets up the network")
	}
	return found, nil
}

func withPlugin(conflist []byte) ([]byte, error) {
	found, err := entries(conflist)
	if err != nil {
		return nil, err
	}
	if slices.IndexFunc(found, func(e entry) bool { return e.ours }) == len(found)-1 {
		return conflist, nil
	}
	if conflist, err = withoutPlugin(conflist); err == nil {
		found, err = entries(conflist)
	}
	if err != nil {
		return nil, err
	}
	end := found[len(found)-1].end
	return slices.Concat(conflist[:end], []byte(",\n    "+pluginEntry), conflist[end:]), nil
}

func withoutPlugin(conflist []byte) ([]byte, error) {
	found, err := entries(conflist)
	if err != nil {
		return nil, err
	}
	plain := slices.Clone(conflist[:found[0].start])
	first := true
	for i, e := range found {
		if e.ours {
			continue
		}
		if !first {
			plain = append(plain, conflist[found[i-1].end:e.start]...) // the comma and white space
		}
		plain, first = append(plain, conflist[e.start:e.end]...), false
	}
	return append(plain, conflist[found[len(found)-1].end:]...), nil
}
