package probe

import (
	"regexp"
	"strings"
	"unicode"
)

// maxQuoted is how many bytes of a probe's output fit into an event, beside the rest of its message.
const maxQuoted = 512

// terminalCodes matches the control sequences and operating system commands of ECMA-48.
var terminalCodes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\a\x1b]*(\a|\x1b\\))`)

// output keeps the first maxBody bytes of a command's output or an HTTP response.
type output []byte

func (o *output) Write(p []byte) (int, error) {
	*o = append(*o, p[:min(len(p), maxBody-len(*o))]...)
	return len(p), nil
}

// oneLine returns the beginning of a probe's output as a line of printable text.
func oneLine(text string) string {
	if len(text) > maxQuoted {
		text = text[:maxQuoted] + "..."
	}
	text = terminalCodes.ReplaceAllString(strings.ToValidUTF8(text, "?"), "")
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
