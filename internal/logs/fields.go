package logs

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
)

// maxValue limits a value, in bytes. journald splits a line of more than 48 KiB, and the parts would not be JSON.
const maxValue = 6 << 10

// fields are the attributes of one line. Their keys are unique.
type fields []slog.Attr

// add adds an attribute, or the members of a group.
func (f *fields) add(prefix string, a slog.Attr) {
	value := a.Value.Resolve()
	if value.Kind() == slog.KindGroup {
		for _, member := range value.Group() {
			f.add(nested(prefix, a.Key), member)
		}
		return
	}
	switch key := prefix + a.Key; {
	case a.Key == "":
	case key == slog.TimeKey, key == slog.LevelKey, key == slog.MessageKey: // the record has these itself
		f.set(slog.Attr{Key: "attr_" + key, Value: bounded(value)})
	default:
		f.set(slog.Attr{Key: key, Value: bounded(value)})
	}
}

// set adds an attribute, or replaces the one with its key.
func (f *fields) set(a slog.Attr) {
	if i := f.index(a.Key); i >= 0 {
		(*f)[i] = a
	} else {
		*f = append(*f, a)
	}
}

func (f *fields) index(key string) int {
	return slices.IndexFunc(*f, func(a slog.Attr) bool { return a.Key == key })
}

// text returns the value of a key, or "".
func (f *fields) text(key string) string {
	if i := f.index(key); i >= 0 {
		return (*f)[i].Value.String()
	}
	return ""
}

// nested returns the prefix of the keys in a group. Loki joins nested keys in the same way.
func nested(prefix, group string) string {
	if group == "" {
		return prefix
	}
	return prefix + group + "_"
}

// bounded keeps a value's shape if it fits in both formats. Other values, and errors, become text of limited length.
func bounded(v slog.Value) slog.Value {
	if v.Kind() == slog.KindString {
		return slog.StringValue(truncate(v.String()))
	}
	if v.Kind() != slog.KindAny {
		return v
	}
	text := fmt.Sprintf("%+v", v.Any())
	if _, isError := v.Any().(error); !isError && len(text) <= maxValue {
		if encoded, err := json.Marshal(v.Any()); err == nil && len(encoded) <= maxValue {
			return v
		}
	}
	return slog.StringValue(truncate(text))
}

func truncate(s string) string {
	if len(s) <= maxValue {
		return s
	}
	return strings.ToValidUTF8(s[:maxValue], "") + "…"
}
