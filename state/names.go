package state

import (
	"fmt"
	"unicode/utf8"
)

// maxName is the longest name in bytes: a DNS subdomain, as for Kubernetes pod names.
const maxName = 253

// checkName returns why name is invalid, or "". what describes it in the message. Names become parts of paths, cgroups and link
// names on every node, so they are limited to the characters of a DNS subdomain, and begin and end with a letter or digit.
func checkName(what, name string) (reason string) {
	if name == "" {
		return "the " + what + " is empty"
	}
	if len(name) > maxName {
		return fmt.Sprintf("the %s %.20q... is longer than %d bytes", what, name, maxName)
	}
	for i := range len(name) {
		c := name[i]
		inner := i > 0 && i < len(name)-1
		switch {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9':
		case inner && (c == '-' || c == '.'):
		default:
			return fmt.Sprintf("the %s %q may have lower-case letters, digits, and between them '-' and '.'", what, name)
		}
	}
	return ""
}

// clip truncates free text to limit bytes, and makes it valid UTF-8.
func clip(text string, limit int) string {
	if len(text) > limit {
		for limit > 0 && !utf8.RuneStart(text[limit]) {
			limit--
		}
		text = text[:limit]
	}
	return string([]rune(text)) // an invalid byte becomes U+FFFD, as JSON would make it
}
