package structure

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// go test -run ignores a name that matches nothing, so a renamed test would leave the sample without notice.
func TestTheMeshSampleNamesRealTests(t *testing.T) {
	files, err := filepath.Glob("../host/*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	var sources strings.Builder
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sources.Write(content)
	}
	sample, err := os.ReadFile("../host/sample.txt")
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(sample)) {
		if !strings.Contains(sources.String(), "\nfunc "+name+"(") {
			t.Errorf("test/host/sample.txt names %s, which is not a test of test/host", name)
		}
	}
}
