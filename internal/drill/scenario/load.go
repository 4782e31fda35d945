package scenario

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

//go:embed catalogue/*.yaml
var catalogue embed.FS

// Names returns the names of the built-in scenarios, sorted.
func Names() []string {
	entries, _ := catalogue.ReadDir("catalogue") // the compiler has checked that it exists
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = strings.TrimSuffix(entry.Name(), ".yaml")
	}
	slices.Sort(names)
	return names
}

// Text returns the file of a built-in scenario, with its comments.
func Text(name string) ([]byte, error) {
	if !slices.Contains(Names(), name) {
		return nil, fmt.Errorf("no built-in scenario is named %s: %s", yamlfile.Quote(name), suggestName(name))
	}
	return catalogue.ReadFile("catalogue/" + name + ".yaml")
}

func suggestName(name string) string {
	if meant := yamlfile.Nearest(name, Names()); meant != "" {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return "drover drill ls lists the built-in ones"
}

// Builtin returns a scenario of the catalogue.
func Builtin(name string) (Scenario, error) {
	text, err := Text(name)
	if err != nil {
		return Scenario{}, err
	}
	return Parse(name, text)
}

// Load returns the built-in scenario of that name, or else reads the file. "-" is stdin.
func Load(fileOrName string, stdin io.Reader) (Scenario, error) {
	if fileOrName == "-" {
		return read("stdin", stdin)
	}
	if slices.Contains(Names(), fileOrName) {
		// An edited copy must not be ignored in silence, and a stray file must not replace the built-in scenario.
		if info, err := os.Stat(fileOrName); err == nil && info.Mode().IsRegular() {
			return Scenario{}, fmt.Errorf("%[1]s is both a built-in scenario and a file here: write ./%[1]s for the file, or rename it", fileOrName)
		}
		return Builtin(fileOrName)
	}
	f, err := os.Open(fileOrName)
	if errors.Is(err, fs.ErrNotExist) {
		return Scenario{}, fmt.Errorf("%s is neither a file nor a built-in scenario: %s", yamlfile.Quote(fileOrName), suggestName(fileOrName))
	}
	if err != nil {
		return Scenario{}, fmt.Errorf("reading the scenario: %w", err)
	}
	defer f.Close()
	return read(fileOrName, f)
}

// Parse validates a scenario and fills in its defaults. The error lists the mistakes with file, line and cause.
func Parse(file string, data []byte) (Scenario, error) { return read(file, bytes.NewReader(data)) }

func read(file string, r io.Reader) (Scenario, error) {
	documents, err := yamlfile.Read(file, r, maxFileSize)
	switch {
	case err != nil:
		return Scenario{}, err
	case len(documents) == 0:
		return Scenario{}, &yamlfile.Error{File: file, Why: "the file is empty: drover drill show link-cut prints a scenario to start from"}
	case len(documents) > 1:
		return Scenario{}, documents[1].Errorf("", "a second document begins here: put each scenario in its own file")
	}
	s := Scenario{Checks: Checks{SettleWithin: defaultSettleWithin}}
	if err := documents[0].Decode(&s); err != nil {
		return Scenario{}, err
	}
	v := validator{doc: documents[0]}
	v.scenario(&s)
	if err := yamlfile.Join(v.mistakes); err != nil {
		return Scenario{}, err
	}
	return s, nil
}
