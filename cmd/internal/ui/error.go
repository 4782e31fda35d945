package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
)

// WriteError writes "drover: what: why". The invalid fields, the refusals and the fix follow, indented.
func WriteError(w io.Writer, e api.Error) {
	line := "drover: "
	if e.What != "" {
		line += e.What + ": "
	}
	fmt.Fprintln(w, hanging(line+e.Why, "  "))
	for _, v := range e.Violations {
		fmt.Fprintln(w, "  "+hanging(strings.TrimPrefix(v.Field+": "+v.Why, ": "), "      ")) // a violation without a field applies to the whole input
	}
	WriteRefusals(w, e.Refusals)
	if e.Cure != "" {
		fmt.Fprintln(w, "  "+hanging(e.Cure, "  "))
	}
}
