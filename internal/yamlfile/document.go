package yamlfile

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Document is one document of a file, or a part of one. Its methods take paths such as spec.containers[0].name. A key may
// contain dots, and may also stand in brackets: labels[example.com/tier]. The empty path is the document itself.
type Document struct {
	File string
	root *value
}

// JSON returns the document as JSON. A key is always the text that was typed.
func (d Document) JSON() []byte { return d.root.appendJSON(nil) }

func (v *value) appendJSON(out []byte) []byte {
	brackets := "[]"
	switch v.kind {
	case null:
		return append(out, "null"...)
	case text:
		return appendString(out, v.text)
	case number, boolean:
		return append(out, v.literal...)
	case mapping:
		brackets = "{}"
	case list:
	}
	out = append(out, brackets[0])
	for i, item := range v.items {
		if i > 0 {
			out = append(out, ',')
		}
		if v.kind == mapping {
			out = append(appendString(out, item.key), ':')
		}
		out = item.appendJSON(out)
	}
	return append(out, brackets[1])
}

func appendString(out []byte, s string) []byte {
	quoted, _ := json.Marshal(s) // any string can be encoded
	return append(out, quoted...)
}

// At returns the part of the document at a path, and whether it exists. If not, it returns the closest enclosing part.
func (d Document) At(path string) (Document, bool) {
	for path != "" {
		next, rest := d.root.child(path)
		if next == nil {
			return d, false
		}
		d.root, path = next, strings.TrimPrefix(rest, ".")
	}
	return d, true
}

// child follows the first element of a path. Among keys with dots, the longest match wins.
func (v *value) child(path string) (found *value, rest string) {
	inner, bracketed := strings.CutPrefix(path, "[")
	if v.kind == list {
		index, after, _ := strings.Cut(inner, "]")
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(v.items) {
			return v.items[i], after
		}
		return nil, ""
	}
	for _, item := range v.items {
		after, ok := strings.CutPrefix(inner, item.key)
		if ok && bracketed {
			after, ok = strings.CutPrefix(after, "]")
		}
		if ok && (after == "" || after[0] == '.' || after[0] == '[') && (found == nil || len(after) < len(rest)) {
			found, rest = item, after
		}
	}
	return found, rest
}

// Keys returns the keys of the map at a path, in the file's order.
func (d Document) Keys(path string) []string {
	var keys []string
	if part, ok := d.At(path); ok && part.root.kind == mapping {
		for _, item := range part.root.items {
			keys = append(keys, item.key)
		}
	}
	return keys
}

// Line returns the line of a field in the file, or that of the closest enclosing field if it is missing.
func (d Document) Line(path string) int {
	part, _ := d.At(path)
	return part.root.line
}

// Errorf returns an error about a field, at its Line.
func (d Document) Errorf(path, format string, args ...any) *Error {
	part, _ := d.At(path)
	return &Error{File: d.File, Line: part.root.line, Column: part.root.column, Path: path, Why: fmt.Sprintf(format, args...)}
}

// Text returns the single value at a path as it was typed, or "".
func (d Document) Text(path string) string {
	if part, ok := d.At(path); ok && part.root.kind != null {
		return part.root.text
	}
	return ""
}

// Items returns the items of the list at a path, and whether there is a list.
func (d Document) Items(path string) ([]Document, bool) {
	part, ok := d.At(path)
	if !ok || part.root.kind != list {
		return nil, false
	}
	items := make([]Document, len(part.root.items))
	for i, item := range part.root.items {
		items[i] = Document{File: d.File, root: item}
	}
	return items, true
}

// Size returns about how many bytes the document would take without aliases.
func (d Document) Size() int {
	size := len(d.root.key) + len(d.root.text) + len(", ")
	for _, item := range d.root.items {
		size += Document{root: item}.Size()
	}
	return size
}
