package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"
)

// parseJSON reads concatenated JSON objects and arrays into the tree that the YAML parser would build.
func (p *parser) parseJSON(text []byte) ([]*yaml.Node, error) {
	text = bytes.ReplaceAll(text, []byte("\n---\n"), []byte("\n\n")) // scripts also join JSON with the separator of YAML
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	open := []*yaml.Node{{}}
	line, offset, values := 1, int64(0), 0
	for {
		token, err := decoder.Token()
		end := decoder.InputOffset()
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // the decoder stays behind the last good token
			end = min(max(syntax.Offset, offset), int64(len(text)))
		}
		line += bytes.Count(text[offset:end], []byte("\n"))
		offset = end
		switch {
		case errors.Is(err, io.EOF) && len(open) == 1:
			return open[0].Content, nil
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil, p.errorf(line, "invalid JSON: the file ends in the middle of a value")
		case err != nil:
			return nil, p.errorf(line, "invalid JSON: %v", err)
		case token == json.Delim('}'), token == json.Delim(']'):
			open = open[:len(open)-1]
			continue
		case len(open) > MaxDepth+1:
			return nil, p.tooDeep(line)
		}
		node, parent := jsonNode(token, line), open[len(open)-1]
		if isKey := parent.Kind == yaml.MappingNode && len(parent.Content)%2 == 0; !isKey {
			values++
		}
		if values > MaxValues {
			return nil, p.tooManyValues(line)
		}
		parent.Content = append(parent.Content, node)
		if node.Kind != yaml.ScalarNode {
			open = append(open, node)
		} else if len(open) == 1 {
			return nil, p.errorf(line, "invalid JSON: a value outside of any object")
		}
	}
}

func jsonNode(token json.Token, line int) *yaml.Node {
	node := &yaml.Node{Kind: yaml.ScalarNode, Line: line}
	switch token := token.(type) {
	case json.Delim:
		node.Kind = yaml.SequenceNode
		if token == '{' {
			node.Kind = yaml.MappingNode
		}
	case string:
		node.Value, node.Style = token, yaml.DoubleQuotedStyle
	case json.Number, bool:
		node.Value = fmt.Sprint(token)
	}
	return node
}
