package api

import (
	"encoding/json"
	"strings"
)

// Warnings says what a move does not keep, one warning per line. In JSON it is a list. It is a string so that the structs which
// contain it stay comparable.
type Warnings string

// JoinWarnings is the inverse of [Warnings.List].
func JoinWarnings(list []string) Warnings { return Warnings(strings.Join(list, "\n")) }

// List returns the warnings. It is never nil.
func (w Warnings) List() []string {
	if w == "" {
		return []string{}
	}
	return strings.Split(string(w), "\n")
}

// MarshalJSON implements [json.Marshaler].
func (w Warnings) MarshalJSON() ([]byte, error) { return json.Marshal(w.List()) }

// UnmarshalJSON implements [json.Unmarshaler].
func (w *Warnings) UnmarshalJSON(data []byte) error {
	var list []string
	if err := json.Unmarshal(data, &list); err != nil {
		return err
	}
	*w = JoinWarnings(list)
	return nil
}
