package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// A version 1 journal is JSON lines: the header, then one Entry per line. An agent reads this format to recover the
// moves of an older agent, and rewrites the file in the current format.

// isLines reports whether a journal has version 1. A file of a later version is never empty.
func isLines(content []byte) bool { return len(content) == 0 || content[0] == '{' }

// decodeLines reads a version 1 journal. An incomplete last line is a step that had not started. If even the first line
// is incomplete, the move had not started.
func (j *Journal) decodeLines(content []byte) (whole bool, err error) {
	for n := 1; ; n++ {
		line, rest, ended := bytes.Cut(content, []byte("\n"))
		if !ended {
			return n > 1, nil
		}
		if n == 1 {
			var h header
			err = json.Unmarshal(line, &h)
			j.Role, j.Plan = h.Role, h.Plan
		} else {
			var e Entry
			err = json.Unmarshal(line, &e)
			j.entries = append(j.entries, e)
		}
		if err != nil {
			return false, fmt.Errorf("%w: line %d: %w", errDamaged, n, err)
		}
		content = rest
	}
}
