// Package yamlfile reads the YAML and JSON files that people write, within fixed limits, and reports mistakes with their line.
package yamlfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/drover-mesh/drover/internal/units"
)

// The limits of one file. They also apply after its aliases are expanded.
const (
	MaxSize   = 8 << 20
	MaxDepth  = 100
	MaxValues = 200_000
)

// Read is Parse for a stream. It stops reading at the limit.
func Read(file string, r io.Reader, maxSize int) ([]Document, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(min(maxSize, MaxSize))+1))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	return Parse(file, data, maxSize)
}

// Parse returns the documents of a YAML stream or of concatenated JSON, without the empty ones. file names the input in
// messages, and maxSize lowers MaxSize. The error is an *Error.
func Parse(file string, data []byte, maxSize int) ([]Document, error) {
	p := parser{file: file, maxSize: min(maxSize, MaxSize)}
	if len(data) > p.maxSize {
		return nil, p.errorf(0, "the file is larger than the limit of %s", units.Size(int64(p.maxSize)))
	}
	text, err := p.toUTF8(data)
	if err != nil {
		return nil, err
	}
	nodes, err := p.syntax(text)
	if err != nil {
		return nil, err
	}
	if len(text) > MaxSize/4 {
		runtime.GC() // lowers the peak: the documents reuse the memory of the parser's garbage
	}
	var documents []Document
	for _, node := range nodes {
		root, err := p.expand(node, 0)
		if err != nil {
			return nil, err
		}
		if root.kind != null {
			documents = append(documents, Document{File: file, root: root})
		}
	}
	return documents, nil
}

// parser tracks how much of the limits a file has used.
type parser struct {
	file          string
	maxSize, size int
	values        int
}

func (p *parser) errorf(line int, format string, args ...any) error {
	return &Error{File: p.file, Line: line, Why: fmt.Sprintf(format, args...)}
}

func (p *parser) tooDeep(line int) error {
	return p.errorf(line, "lists and maps are nested deeper than the limit of %d levels", MaxDepth)
}

func (p *parser) tooManyValues(line int) error {
	return p.errorf(line, "the file has more than the limit of %d values and comments: split it", MaxValues)
}

var (
	jsonStart    = regexp.MustCompile(`^[\s\[]*\{\s*["}]`)
	tagDirective = regexp.MustCompile(`(^|[^ -~])%TAG[ \t]+!`)
	noBreakSpace = regexp.MustCompile(`(^[ -]*|:)\x{a0}`)
	yamlMessage  = regexp.MustCompile(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)`)
)

// syntax tries JSON first, because the YAML parser knows neither all of its escapes nor concatenated values.
func (p *parser) syntax(text []byte) ([]*yaml.Node, error) {
	var jsonErr error
	if jsonStart.Match(text) {
		var nodes []*yaml.Node
		if nodes, jsonErr = p.parseJSON(text); jsonErr == nil {
			return nodes, nil
		}
	}
	// The parser would copy the directive's prefix, however long, into every value that uses it.
	if bytes.Contains(text, []byte("%TAG")) && tagDirective.Match(text) {
		return nil, p.errorf(0, "the directive %%TAG is not supported: remove it")
	}
	if tooWide(text) {
		return nil, cmp.Or(jsonErr, p.tooManyValues(0))
	}
	nodes, err := parseYAML(text)
	switch {
	case jsonErr != nil && slices.ContainsFunc(nodes, lacksComma):
		return nil, jsonErr
	case err == nil:
		return nodes, nil
	case jsonErr != nil && !bytes.Contains(text, []byte("\n---")):
		return nil, jsonErr
	}
	return nil, p.explain(text, err)
}

// lacksComma recognizes broken JSON that happens to be valid YAML: in {"a":1 "b":2}, all after the first colon is one text.
func lacksComma(node *yaml.Node) bool {
	return node.Style&yaml.FlowStyle != 0 && slices.ContainsFunc(node.Content, func(child *yaml.Node) bool {
		return child.Style == 0 && strings.Contains(child.Value, " ") || lacksComma(child)
	})
}

func parseYAML(text []byte) ([]*yaml.Node, error) {
	var nodes []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nodes, nil
		} else if err != nil {
			return nil, err
		}
		nodes = append(nodes, document.Content...)
	}
}

// maxBisected is the size up to which a file is parsed repeatedly to locate a syntax error.
const maxBisected = 128 << 10

// explain locates an error of the YAML parser. The parser names the start of the enclosing block, or no line at all, so
// explain looks for the shortest run of lines that fails in the same way.
func (p *parser) explain(text []byte, cause error) error {
	parts := yamlMessage.FindStringSubmatch(cause.Error())
	line, _ := strconv.Atoi(parts[1]) // 0 if there is none
	why := shorten(parts[2])
	if strings.Contains(why, "exceeded max depth") {
		return p.tooDeep(line)
	}
	if strings.HasPrefix(why, "unknown anchor") { // not shown: it may be a password
		why = "unknown anchor: define it first, or quote a value that begins with *"
	}
	if why == "found incompatible YAML document" {
		why = "drover reads YAML 1.1, as Kubernetes does: remove the %YAML line"
	}
	if len(text) > maxBisected {
		return p.errorf(line, "invalid YAML, here or further down: %s", why)
	}
	lines := bytes.SplitAfter(text, []byte("\n"))
	i := sort.Search(len(lines)-1, func(i int) bool {
		_, err := parseYAML(bytes.Join(lines[:i+1], nil))
		return err != nil && err.Error() == cause.Error()
	})
	switch start := string(bytes.TrimLeft(lines[i], " ")); {
	case strings.HasPrefix(start, "\t"):
		why = "the line is indented with a tab: use spaces"
	case strings.HasPrefix(start, "```"):
		why = "the line is a Markdown code fence: remove it"
	}
	// The parser may notice a no-break space only in the next line.
	for j := max(i-1, 0); j <= i; j++ {
		if noBreakSpace.Match(lines[j]) {
			return p.errorf(j+1, "invalid YAML: the line has a no-break space: use plain spaces")
		}
	}
	return p.errorf(i+1, "invalid YAML: %s", why)
}
