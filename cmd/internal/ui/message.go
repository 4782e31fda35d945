package ui

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Message converts a message of the API for [Encode]. Every field appears under its snake_case name, and an unset message is
// null. Unlike in protojson, 64-bit integers stay numbers. The message must have no map fields.
func Message(m proto.Message) map[string]any {
	message, all := m.ProtoReflect(), map[string]any{}
	fields := message.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		value := message.Get(field)
		if !field.IsList() {
			all[field.TextName()] = fieldValue(value)
			continue
		}
		list := make([]any, value.List().Len())
		for j := range list {
			list[j] = fieldValue(value.List().Get(j))
		}
		all[field.TextName()] = list
	}
	return all
}

func fieldValue(v protoreflect.Value) any {
	m, ok := v.Interface().(protoreflect.Message)
	if !ok {
		return v.Interface()
	}
	if !m.IsValid() {
		return nil
	}
	if t, ok := m.Interface().(*timestamppb.Timestamp); ok {
		return t.AsTime()
	}
	return Message(m.Interface())
}
