// Package ui writes what drover's command-line tools print: tables, JSON and YAML, errors, and the progress of a move.
package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/agent/api"
)

// Formats lists the values of --output for shell completion: each is a name, a tab and a description.
func Formats() []string {
	return []string{
		"table\tfor people",
		"wide\ttable with more columns",
		"json\tfor programs, with stable names",
		"yaml\tthe same as json, in YAML",
		jsonPathPrefix + "\tparts of json, as in kubectl",
	}
}

// CheckFormat returns an error unless format is a value of --output.
func CheckFormat(format string) error {
	if template, ok := strings.CutPrefix(format, jsonPathPrefix); ok {
		_, err := ParseJSONPath(template)
		return err
	}
	var all []string
	for _, known := range Formats() {
		name, _, _ := strings.Cut(known, "\t")
		all = append(all, name)
	}
	if slices.Contains(all, format) {
		return nil
	}
	return &api.Error{
		Code: api.InvalidArgument, Why: fmt.Sprintf("--output %.40q must be one of %sTEMPLATE", format, strings.Join(all, ", ")),
		Cure: "omit it for a table; use json, yaml or jsonpath in scripts, or name for a list",
	}
}

// Structured reports whether format is meant for programs. Stdout must then hold the value and nothing else.
func Structured(format string) bool { return Whole(format) || IsJSONPath(format) }

// Whole reports whether format encodes whole values. Errors are then encoded too.
func Whole(format string) bool { return format == "json" || format == "yaml" }

// Encode writes v as YAML or by a JSONPath template if format says so, and as indented JSON otherwise. All use the JSON field names.
func Encode(w io.Writer, format string, v any) error {
	if IsJSONPath(format) {
		return writeJSONPath(w, format, v)
	}
	if format == "yaml" {
		document, err := marshalYAML(v)
		if err != nil {
			return err
		}
		_, err = w.Write(document)
		return err
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

// EncodeNext writes v as the next value of a stream: a YAML document that starts with "---", or one line of JSON.
func EncodeNext(w io.Writer, format string, v any) error {
	if IsJSONPath(format) {
		return writeJSONPath(w, format, v)
	}
	if format != "yaml" {
		return json.NewEncoder(w).Encode(v)
	}
	document, err := marshalYAML(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append([]byte("---\n"), document...))
	return err
}

// marshalYAML is yaml.Marshal, which fails on the control characters that JSON leaves unescaped.
func marshalYAML(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return yaml.JSONToYAML(escape(text))
}
