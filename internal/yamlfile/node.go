package yamlfile

// Node is a value of a document, for callers that decode it themselves.
type Node struct {
	Null, List, Map bool   // none is set for a scalar
	Text            string // a scalar as it was typed
	Literal         string // a number or boolean as JSON
	Items           []Node
	Key             string // in the enclosing map
	At, KeyAt       Position
}

// Position is a place in a file. Both numbers are 1-based, and 0 if unknown.
type Position struct{ Line, Column int }

// Tree returns a copy of the document's values.
func (d Document) Tree() Node { return d.root.node() }

func (v *value) node() Node {
	n := Node{
		Null: v.kind == null, List: v.kind == list, Map: v.kind == mapping, Text: v.text, Literal: v.literal,
		Key: v.key, At: v.at, KeyAt: Position{v.line, v.column},
	}
	for _, item := range v.items {
		n.Items = append(n.Items, item.node())
	}
	return n
}

// Source returns the text that positions refer to, or "" if Parse refuses the file's encoding.
func Source(data []byte) string {
	text, _ := new(parser).toUTF8(data)
	return string(text)
}
