package yamlfile

import (
	"bytes"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// mask replaces separators that seem to be inside a string. YAML gives it no meaning.
const mask = "¤"

// tooWide bounds the memory of the YAML parser, which builds its whole tree before anything can be counted exactly.
//
// Separators inside strings cost nothing, but only the parser knows for sure where the strings are. So a file with too many is
// first parsed with the separators masked that seem to be in strings. If all masks turn up in strings, the guess was right.
func tooWide(text []byte) bool {
	if separators(text) <= MaxValues {
		return false
	}
	masked := maskStrings(text)
	if separators(masked) > MaxValues {
		return true
	}
	defer runtime.GC() // or this tree and the real one add up
	nodes, err := parseYAML(masked)
	return err != nil || slices.ContainsFunc(nodes, hasUnquotedMask)
}

func hasUnquotedMask(node *yaml.Node) bool {
	return node.Style&^yaml.TaggedStyle == 0 && strings.Contains(node.Value, mask) || slices.ContainsFunc(node.Content, hasUnquotedMask)
}

// isSeparator reports whether a character can begin a value, an anchor or a comment.
func isSeparator(text []byte, i int) bool {
	switch text[i] {
	case ',', ':', '[', '{', '?', '#', '&':
		return true
	case '-':
		return i+1 < len(text) && (text[i+1] <= ' ' || text[i+1] > '~') // some line breaks are not ASCII
	}
	return false
}

func separators(text []byte) int {
	n := 0
	for i := range text {
		if isSeparator(text, i) {
			n++
		}
	}
	return n
}

// maskStrings masks the separators in what looks like quoted strings, block scalars and comments.
func maskStrings(text []byte) []byte {
	out := make([]byte, 0, len(text)+separators(text)*(len(mask)-1))
	previous := byte('\n') // the last character that is not a space
	for i := 0; i < len(text); {
		c, from, to := text[i], 1, 1
		switch {
		case c == '#' && (i == 0 || text[i-1] <= ' '):
			line, _, _ := bytes.Cut(text[i:], []byte("\n"))
			to = len(line)
		case strings.IndexByte("\n:-,[{", previous) < 0:
		case c == '"' || c == '\'':
			to = quotedLength(text[i:])
		case c == '|' || c == '>':
			from, to = blockBody(text, i)
		}
		out = append(out, text[i:i+from]...)
		for j := i + from; j < i+to; j++ {
			if isSeparator(text, j) {
				out = append(out, mask...)
			} else {
				out = append(out, text[j])
			}
		}
		if i += to; c != ' ' {
			previous = text[i-1]
		}
	}
	return out
}

func quotedLength(text []byte) int {
	for i := 1; i < len(text); i++ {
		if text[0] == '"' && text[i] == '\\' || text[0] == '\'' && bytes.HasPrefix(text[i:], []byte("''")) {
			i++
		} else if text[i] == text[0] {
			return i + 1
		}
	}
	return len(text)
}

var blockHeader = regexp.MustCompile(`^[|>][-+1-9]{0,2} *(#.*)?\n`)

// blockBody returns the extent of the lines of a block scalar, relative to its indicator at start.
func blockBody(text []byte, start int) (from, to int) {
	rest := text[start:]
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	if len(line) == len(rest) || !blockHeader.Match(rest[:len(line)+1]) {
		return len(line), len(line)
	}
	header := text[bytes.LastIndexByte(text[:start], '\n')+1 : start]
	key := bytes.TrimLeft(header, " -")
	parent := len(header) - len(key)
	if len(key) == 0 {
		parent = bytes.LastIndexByte(header, '-')
	}
	from, to = len(line)+1, len(line)+1
	for line := range bytes.Lines(rest[from:]) {
		if content := bytes.TrimLeft(line, " \n"); len(content) > 0 && len(line)-len(content) <= parent {
			break
		}
		to += len(line)
	}
	return from, to
}
