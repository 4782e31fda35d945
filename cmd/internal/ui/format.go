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
	}
}

// CheckFormat returns an error unless format is a value of --output.
func CheckFormat(format string) error {
	var all []string
	for _, known := range Formats() {
		name, _, _ := strings.Cut(known, "\t")
		all = append(all, name)
	}
	if slices.Contains(all, format) {
		return nil
	}
	return &api.Error{
		Code: api.InvalidArgument, Why: fmt.Sprintf("--output %q must be one of %s", format, strings.Join(all, ", ")),
		Cure: "omit it for a table; use json or yaml in scripts",
	}
}

// Structured reports whether format is meant for programs. Stdout must then hold the value and nothing else.
func Structured(format string) bool { return format == "json" || format == "yaml" }

// Encode writes v as YAML if format is "yaml", and as indented JSON otherwise. Both use the JSON field names.
func Encode(w io.Writer, format string, v any) error {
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
