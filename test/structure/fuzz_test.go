package structure

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	fuzzTarget = regexp.MustCompile(`(?m)^func Fuzz`)
	buildTag   = regexp.MustCompile(`(?m)^//go:build `)
	// binaryDecoding leaves out the native byte order, in which only the kernel and local processes speak.
	binaryDecoding = regexp.MustCompile(`binary\.((Big|Little)Endian\.Uint\d+|Read\w*|Uvarint|Varint)|gob\.NewDecoder|(tar|zstd|gzip|flate)\.NewReader|wire\.ReadFrame`)
)

var fuzzBreaches = []breach{
	{"state/x.go: uses gob.NewDecoder", map[string]string{"state/x.go": "package state\nvar d = gob.NewDecoder(nil)\n"}},
	{"build tag", map[string]string{"state/x_test.go": "//go:build root\n\npackage state\nfunc FuzzX() {}\n"}},
}

// checkFuzzTargets finds packages that decode a binary format and have no fuzz target, and targets that make fuzz would not
// build. It can't tell whether a target reaches the decoder, and does not recognize parsers of text.
func checkFuzzTargets(tr tree) []string {
	var problems []string
	fuzzed := map[string]bool{}
	for _, src := range tr.sources() {
		if content := tr.read(src.path); src.test && fuzzTarget.Match(content) {
			fuzzed[src.dir] = true
			if buildTag.Match(content) {
				problems = append(problems, src.path+": a build tag hides its fuzz target from make fuzz; move the target")
			}
		}
	}
	for _, src := range tr.sources() {
		if src.test || src.generated || fuzzed[src.dir] || strings.HasPrefix(src.dir, "test/") {
			continue
		}
		if use := binaryDecoding.Find(tr.read(src.path)); use != nil {
			problems = append(problems, fmt.Sprintf("%s: uses %s, but its package has no fuzz target; add one", src.path, use))
		}
	}
	return problems
}
