package yamlfile

import (
	"encoding/json"

	"go.yaml.in/yaml/v3"

	"github.com/drover-mesh/drover/internal/units"
)

type kind uint8

const (
	null kind = iota
	text
	number
	boolean
	list
	mapping
)

// value is a node of a document whose aliases and merge keys are expanded.
type value struct {
	kind         kind
	key          string // in the enclosing map
	text         string // a scalar as it was typed
	literal      string // a number or boolean as JSON
	items        []*value
	line, column int      // of the key, if there is one
	at           Position // of the value itself
}

// charge counts a value against the limits.
func (p *parser) charge(node *yaml.Node, depth int) error {
	p.values++
	p.size += len(node.Value)
	switch {
	case depth > MaxDepth:
		return p.tooDeep(node.Line)
	case p.size > p.maxSize:
		return p.errorf(node.Line, "with its aliases expanded, the file is larger than the limit of %s", units.Size(int64(p.maxSize)))
	case p.values > MaxValues:
		return p.errorf(node.Line, "with its aliases expanded, the file has more than the limit of %d values", MaxValues)
	}
	return nil
}

func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

func (p *parser) expand(node *yaml.Node, depth int) (*value, error) {
	v := &value{line: node.Line, column: node.Column, at: Position{node.Line, node.Column}}
	node = resolveAlias(node)
	if err := p.charge(node, depth); err != nil {
		return nil, err
	}
	switch tag := node.ShortTag(); {
	case node.Kind == yaml.ScalarNode:
		return v, p.scalar(v, node)
	case tag != "!!map" && tag != "!!seq":
		return nil, p.errorf(node.Line, "the tag %s is not supported", Quote(tag))
	case node.Kind == yaml.MappingNode:
		return v, p.fields(v, node, depth)
	}
	v.kind = list
	for _, child := range node.Content {
		item, err := p.expand(child, depth+1)
		if err != nil {
			return nil, err
		}
		v.items = append(v.items, item)
	}
	return v, nil
}

// fields expands a map. Its own keys override merged ones, and an earlier merged map overrides a later one.
func (p *parser) fields(v *value, node *yaml.Node, depth int) error {
	v.kind = mapping
	lines := map[string]int{}
	var merged []*value
	for i := 0; i < len(node.Content); i += 2 {
		at, key := node.Content[i], resolveAlias(node.Content[i])
		if key.Kind != yaml.ScalarNode {
			return p.errorf(at.Line, "a key must be text, not a list or a map; if this is a template, render it first")
		}
		p.size += len(key.Value)
		item, err := p.expand(node.Content[i+1], depth+1)
		switch {
		case err != nil:
			return err
		case key.Tag == "!!merge" && item.kind == list:
			merged = append(merged, item.items...)
		case key.Tag == "!!merge":
			merged = append(merged, item)
		case lines[key.Value] > 0:
			return p.errorf(at.Line, "the key %s is already set in line %d", Quote(key.Value), lines[key.Value])
		default:
			item.key, item.line, item.column = key.Value, at.Line, at.Column
			lines[item.key] = item.line
			v.items = append(v.items, item)
		}
	}
	for _, m := range merged {
		if m.kind != mapping {
			return p.errorf(m.line, "<< merges a map or a list of maps, not %s", m.describe())
		}
		p.values += len(m.items) // nested merges handle the same fields again at each level
		if err := p.charge(node, depth); err != nil {
			return err
		}
		for _, item := range m.items {
			if lines[item.key] == 0 {
				lines[item.key] = item.line
				v.items = append(v.items, item)
			}
		}
	}
	return nil
}

// scalar gives a value the type that Kubernetes would: yes and off are booleans, 0644 is octal, and a date is text.
func (p *parser) scalar(v *value, node *yaml.Node) error {
	v.kind, v.text = text, node.Value
	tag := node.ShortTag()
	if node.Style == 0 || tag == "!!bool" {
		switch node.Value {
		case "true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON", "y", "Y":
			v.kind, v.literal = boolean, "true"
			return nil
		case "false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF", "n", "N":
			v.kind, v.literal = boolean, "false"
			return nil
		}
	}
	var err error
	switch tag {
	case "!!str", "!!timestamp", "!!merge":
	case "!!null":
		v.kind = null
	case "!!binary", "!!bool":
		err = node.Decode(&v.text)
	case "!!int", "!!float":
		var n any
		err = node.Decode(&n)
		if literal, err := json.Marshal(n); err == nil { // JSON has no .inf or .nan, so they stay text
			v.kind, v.literal = number, string(literal)
		}
	default:
		return p.errorf(node.Line, "tags are not supported: quote a value that begins with !") // not shown: it may be a password
	}
	if err != nil {
		return p.errorf(node.Line, "the value is not a valid %s", tag)
	}
	return nil
}

func (v *value) describe() string {
	switch v.kind {
	case null:
		return "an empty value"
	case list:
		return "a list"
	case mapping:
		return "a map"
	default:
		return Quote(v.text)
	}
}
