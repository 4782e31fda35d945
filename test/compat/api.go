package main

import (
	"cmp"
	"fmt"
	"go/constant"
	"go/types"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// apiLines lists the routes, message fields and enum values of the control API. It reads the descriptors that
// protoc-gen-go embeds in the generated code, which are what the agent serves.
func (t *tree) apiLines() ([]string, error) {
	var lines []string
	for _, p := range t.packages {
		for _, name := range p.Types.Scope().Names() {
			raw, ok := p.Types.Scope().Lookup(name).(*types.Const)
			if !ok || !strings.HasSuffix(name, "_proto_rawDesc") {
				continue
			}
			var file descriptorpb.FileDescriptorProto
			if err := proto.Unmarshal([]byte(constant.StringVal(raw.Val())), &file); err != nil {
				return nil, fmt.Errorf("decoding %s.%s: %w", p.PkgPath, name, err)
			}
			lines = append(lines, routeLines(&file)...)
			lines = append(lines, typeLines(file.GetPackage(), file.GetMessageType(), file.GetEnumType())...)
		}
	}
	return lines, nil
}

func routeLines(file *descriptorpb.FileDescriptorProto) []string {
	message := func(name string, stream bool) string {
		if stream {
			return "stream " + strings.TrimPrefix(name, ".")
		}
		return strings.TrimPrefix(name, ".")
	}
	var lines []string
	for _, service := range file.GetService() {
		for _, m := range service.GetMethod() {
			lines = append(lines, fmt.Sprintf("/%s.%s/%s (%s) returns (%s)", file.GetPackage(), service.GetName(), m.GetName(),
				message(m.GetInputType(), m.GetClientStreaming()), message(m.GetOutputType(), m.GetServerStreaming())))
		}
	}
	return lines
}

func typeLines(scope string, messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) []string {
	var lines []string
	for _, e := range enums {
		for _, v := range e.GetValue() {
			lines = append(lines, fmt.Sprintf("%s.%s: %s = %d", scope, e.GetName(), v.GetName(), v.GetNumber()))
		}
	}
	for _, m := range messages {
		name := scope + "." + m.GetName()
		for _, f := range m.GetField() {
			kind := cmp.Or(strings.TrimPrefix(f.GetTypeName(), "."), strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_")))
			if f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED {
				kind = "repeated " + kind
			}
			line := fmt.Sprintf("%s: %s %s = %d, JSON %s", name, kind, f.GetName(), f.GetNumber(), f.GetJsonName())
			if f.OneofIndex != nil {
				line += ", oneof " + m.GetOneofDecl()[f.GetOneofIndex()].GetName()
			}
			lines = append(lines, line)
		}
		lines = append(lines, typeLines(name, m.GetNestedType(), m.GetEnumType())...)
	}
	return lines
}
