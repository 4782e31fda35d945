package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"k8s.io/client-go/util/jsonpath"
	kjson "sigs.k8s.io/json"

	"github.com/drover-mesh/drover/agent/api"
)

const (
	jsonPathPrefix = "jsonpath="
	// maxTemplate limits a JSONPath template, in bytes.
	maxTemplate = 4096
)

// IsJSONPath reports whether format has a JSONPath template.
func IsJSONPath(format string) bool { return strings.HasPrefix(format, jsonPathPrefix) }

// ParseJSONPath reads a template in kubectl's syntax. The result works for one value. A missing field yields nothing.
func ParseJSONPath(template string) (*jsonpath.JSONPath, error) {
	path := jsonpath.New("").AllowMissingKeys(true)
	why := fmt.Sprintf("it must have 1 to %d bytes", maxTemplate)
	if template != "" && len(template) <= maxTemplate {
		err := path.Parse(template)
		if err == nil {
			return path, nil
		}
		why = err.Error()
	}
	return nil, &api.Error{Code: api.InvalidArgument, What: "reading the JSONPath template", Why: why, Cure: "give one such as '{.items[*].metadata.name}'"}
}

// Generic returns v as its JSON decodes: maps, lists, strings and numbers.
func Generic[T any](v T) (generic any, err error) {
	data, err := json.Marshal(v)
	if err == nil {
		err = kjson.UnmarshalCaseSensitivePreserveInts(data, &generic)
	}
	return generic, err
}

func writeJSONPath(w io.Writer, format string, v any) error {
	path, err := ParseJSONPath(strings.TrimPrefix(format, jsonPathPrefix))
	if err != nil {
		return err
	}
	if v, err = Generic(v); err != nil {
		return err
	}
	if err := path.Execute(w, v); err != nil {
		return &api.Error{Code: api.InvalidArgument, What: "applying the JSONPath template", Why: fmt.Sprintf("%.200s", err), Cure: "-o json shows the fields"}
	}
	return nil
}
