package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"sigs.k8s.io/yaml"
)

const chartDir = "configs/kubernetes/chart"

// templateAction is removed instead of rendered, so that the check needs no Helm. A CRD has such actions only in its metadata.
var templateAction = regexp.MustCompile(`\{\{.*?\}\}`)

// crd is the part of a CustomResourceDefinition that clients depend on.
type crd struct {
	Spec struct {
		Group, Scope string
		Names        struct{ Kind, Plural string }
		Versions     []struct {
			Name         string
			Served       bool
			Subresources map[string]any
			Schema       struct{ OpenAPIV3Schema schema }
		}
	}
}

// resourceLines lists the custom resources that the chart in the tree installs.
func resourceLines(tree string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(tree, chartDir, "*", "*.yaml"))
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for document := range strings.SplitSeq(templateAction.ReplaceAllString(string(text), ""), "\n---\n") {
			if !strings.Contains(document, "kind: CustomResourceDefinition") {
				continue
			}
			var c crd
			if err := yaml.Unmarshal([]byte(document), &c); err != nil {
				return nil, fmt.Errorf("reading %s: %w", file, err)
			}
			lines = append(lines, c.lines()...)
		}
	}
	return lines, nil
}

func (c crd) lines() (lines []string) {
	for _, v := range c.Spec.Versions {
		if !v.Served {
			continue
		}
		name := c.Spec.Names.Kind + "/" + v.Name
		lines = append(lines, fmt.Sprintf("%s is %s.%s, %s", name, c.Spec.Names.Plural, c.Spec.Group, c.Spec.Scope))
		for sub := range v.Subresources {
			lines = append(lines, name+" has the subresource "+sub)
		}
		lines = append(lines, v.Schema.OpenAPIV3Schema.lines(name, nil)...)
	}
	return lines
}

// chartLines lists the values that the chart in the tree accepts, and their defaults.
func chartLines(tree string) ([]string, error) {
	accepted, schemaErr := readYAML[schema](filepath.Join(tree, chartDir, "values.schema.json"))
	defaults, valuesErr := readYAML[json.RawMessage](filepath.Join(tree, chartDir, "values.yaml"))
	return append(accepted.lines(".Values", accepted.Definitions), defaultLines(".Values", defaults)...), errors.Join(schemaErr, valuesErr)
}

func readYAML[T any](file string) (v T, err error) {
	text, err := os.ReadFile(file)
	if err == nil {
		err = yaml.Unmarshal(text, &v)
	}
	if err != nil {
		return v, fmt.Errorf("reading %s: %w", file, err)
	}
	return v, nil
}

func defaultLines(path string, value json.RawMessage) (lines []string) {
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) != nil {
		return []string{path + " = " + string(value)}
	}
	for key, inner := range object {
		lines = append(lines, defaultLines(path+"."+key, inner)...)
	}
	return lines
}

// schema is the part of a JSON Schema that is compared.
type schema struct {
	Ref                     string `json:"$ref"`
	Type                    string
	Enum                    []json.RawMessage
	Required                []string
	Items                   *schema
	Properties, Definitions map[string]schema
	AdditionalProperties    json.RawMessage // a schema or a boolean
}

func (s schema) lines(path string, definitions map[string]schema) []string {
	if s.Ref != "" {
		s = definitions[strings.TrimPrefix(s.Ref, "#/definitions/")]
	}
	subject := path + " " + cmp.Or(s.Type, "any")
	lines := []string{subject}
	if len(s.Enum) > 0 {
		lines = append(lines, subject+requires+"a listed value")
	}
	for _, value := range s.Enum {
		lines = append(lines, path+" allows "+string(value))
	}
	for _, name := range s.Required {
		lines = append(lines, subject+requires+"."+name)
	}
	for name, property := range s.Properties {
		lines = append(lines, property.lines(path+"."+name, definitions)...)
	}
	if s.Items != nil {
		lines = append(lines, s.Items.lines(path+"[]", definitions)...)
	}
	if values := (schema{}); json.Unmarshal(s.AdditionalProperties, &values) == nil {
		lines = append(lines, values.lines(path+".*", definitions)...)
	}
	return lines
}
