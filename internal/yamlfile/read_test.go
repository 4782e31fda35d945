package yamlfile

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func parse(t *testing.T, input string) []Document {
	t.Helper()
	documents, err := Parse("f", []byte(input), MaxSize)
	require.NoError(t, err)
	return documents
}

func asJSON(documents []Document) string {
	var all []byte
	for _, d := range documents {
		all = append(all, d.JSON()...)
	}
	return string(all)
}

func asUTF16(s string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestEncodingsGiveTheSameDocumentsAndLines(t *testing.T) {
	for _, clean := range []string{"a: Zürich 🚀\n---\nb: |\n  x\n", "{\"a\": \"Zürich 🚀\"}\n{\n\t\"b\": \"x\\n\"}\n"} {
		for _, s := range []string{clean, "\ufeff" + clean, strings.ReplaceAll(clean, "\n", "\r\n"), strings.ReplaceAll(clean, "\n", "\r")} {
			for _, input := range []string{s, asUTF16(s, binary.LittleEndian), asUTF16(s, binary.BigEndian)} {
				documents := parse(t, input)
				require.Equal(t, `{"a":"Zürich 🚀"}{"b":"x\n"}`, asJSON(documents), "%q", input)
				assert.Equal(t, 3, documents[1].Line("b"), "%q", input)
			}
		}
	}
}

var accepted = []struct{ name, input, want string }{
	{"keys as typed", "{on: a, 010: b, 1.10: c, null: d}", `{"on":"a","010":"b","1.10":"c","null":"d"}`},
	{"values as in Kubernetes", `[yes, "yes", Off, 0644, 1.0, 2024-01-02, ~, .inf, !!str 1, !!binary aGk=]`, `[true,"yes",false,420,1,"2024-01-02",null,".inf","1","hi"]`},
	{"JSON escapes", `{"a":"\/\ud83d\ude80","b":["no",null,true,9007199254740993]}`, `{"a":"/🚀","b":["no",null,true,9007199254740993]}`},
	{"concatenated JSON", `{}{"a":1} [2]`, `{}{"a":1}[2]`},
	{"JSON between separators", "{\"a\":\"\\ud83d\\ude80\"}\n---\n{\"b\":2}", `{"a":"🚀"}{"b":2}`},
	{"YAML that begins like JSON", `{"a": b,} # c`, `{"a":"b"}`},
	{"empty documents", "---\n# c\n---\na: 1\n---\n", `{"a":1}`},
	{"concatenated files", "\ufeffa: 1\n---\n\ufeffb: 2", `{"a":1}{"b":2}`},
	{"merge order", "[&a {p: 1, q: 1}, &b {q: 2, r: 2}, {<<: [*a, *b], p: 3}]", `[{"p":1,"q":1},{"q":2,"r":2},{"p":3,"q":1,"r":2}]`},
	{"quoted merge key", `'<<': 1`, `{"\u003c\u003c":1}`},
}

func TestParse(t *testing.T) {
	for _, c := range accepted {
		t.Run(c.name, func(t *testing.T) { assert.Equal(t, c.want, asJSON(parse(t, c.input))) })
	}
}

func TestMistakesHaveLineAndCause(t *testing.T) {
	for _, c := range [][2]string{
		{"a: 1\nb: 2\na: 3", `f:3: the key "a" is already set in line 1`},
		{"{\"a\":1,\n\"a\":2}", `f:2: the key "a" is already set`},
		{"a: 1\n---\nb:\n  c: 1\n  d: 1\n e: 1\nf: 1\n", "f:6: invalid YAML"},
		{"a:\n\tb: 1\n", "f:2: invalid YAML: the line is indented with a tab"},
		{"a: 1\nb: *c\nd: 1", "f:2: invalid YAML: unknown anchor"},
		{"{\"a\":1\n\"b\":2}", "f:2: invalid JSON"},
		{"{\"a\":1,\n\"b\":\n\n]\n}", "f:4: invalid JSON"},
		{"{\"a\":1}\n{\"b\":", "f:2: invalid JSON: the file ends"},
		{"a: 1\nb: caf\xe9", "f:2: the text is neither valid UTF-8 nor UTF-16"},
		{asUTF16("a: 1\nb: ", binary.BigEndian) + "\xd8\x00\x00a", "f:2: the text is neither"},
		{"a: {{ .Values.a }}", "render it first"},
		{"a: !secret b", "tags are not supported"},
		{"a: !!int b", "not a valid !!int"},
		{"a:\u00a01\nb: 2", "f:1: invalid YAML: the line has a no-break space"},
		{"```yaml\na: 1", "Markdown code fence"},
		{"# a\n%YAML 1.2\n---\na: 1", "f:2: invalid YAML: drover reads YAML 1.1, as Kubernetes does: remove the %YAML line"},
		{"%TAG !e! long\n---\na: !e!b c", "the directive %TAG is not supported"},
		{"<<: 1", "<< merges a map"},
	} {
		_, err := Parse("f", []byte(c[0]), MaxSize)
		assert.ErrorContains(t, err, c[1])
	}
}

func TestLimitsBoundMemory(t *testing.T) {
	doubling := []string{"- &a0 []"}
	for i := range 40 {
		doubling = append(doubling, fmt.Sprintf("- &a%d [*a%d, *a%[2]d]", i+1, i))
	}
	long := "- &t " + strings.Repeat("x", 200_000) + "\n"
	for name, c := range map[string][2]string{
		"size":           {strings.Repeat("x", MaxSize+1), "8.0 MiB"},
		"deep maps":      {strings.Repeat("{k: ", 9000) + strings.Repeat("}", 9000), "100 levels"},
		"deep lists":     {strings.Repeat("[", 30_000), "100 levels"},
		"deep JSON":      {strings.Repeat(`{"k":`, 30_000), "100 levels"},
		"cycle":          {"&a [*a]", "100 levels"},
		"merge cycle":    {"&a {<<: *a}", "100 levels"},
		"aliased values": {long + strings.Repeat("- *t\n", 2000), "8.0 MiB"},
		"aliased keys":   {long + strings.Repeat("- *t : 1\n", 2000), "8.0 MiB"},
		"doubling":       {strings.Join(doubling, "\n"), "200000 values"},
		"not quoted":     {"[a-'" + strings.Repeat("a,", 1<<20) + "']", "200000 values"},
		"wide JSON":      {`{"a":[` + strings.Repeat("1,", 1<<20) + "1]}", "200000 values"},
		"wide":           {"{" + strings.Repeat("a,", 1<<20) + "}", "200000 values"},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := Read("f", strings.NewReader(c[0]), MaxSize)
			runtime.ReadMemStats(&after)
			require.ErrorContains(t, err, "the limit of "+c[1])
			assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(100<<20))
		})
	}
}

func TestSeparatorsInStringsDoNotCount(t *testing.T) {
	row := strings.Repeat("{a:1},", MaxValues/2)
	for _, c := range [][2]string{
		{"# it's a table\nd:\n- k: |-\n    %s\n\n    x\n  next: 1\n", "%s\n\nx"},
		{"d:\n- empty: |\n  k: > # folded\n    %s\n", "%s\n"},
		{"a: it's\nd: [{k: '''%s\n  x'}]", "'%s x"},
		{`d: [{k: "\"%s"}, b]`, `"%s`},
		{`{"d": [{"k": "%s"}]}`, "%s"},
	} {
		got := parse(t, fmt.Sprintf(c[0], row))[0].Text("d[0].k")
		assert.Equal(t, c[1], strings.Replace(got, row, "%s", 1))
	}
}

func TestPathsLeadToLines(t *testing.T) {
	d := parse(t, "labels:\n  app: a\n  app.example/tier: b\nenv:\n  - name: A\n  - name: B\n    value: 1\n")[0]
	for path, line := range map[string]int{
		"": 1, "labels.app": 2, "labels.app.example/tier": 3, "labels[app.example/tier]": 3, "env[1].value": 7, "env[0].value": 5, "env[9]": 4,
	} {
		assert.Equal(t, line, d.Line(path), path)
	}
	assert.Equal(t, []string{"name", "value"}, d.Keys("env[1]"))
	assert.EqualError(t, d.Errorf("labels.a\nb", "bad \x1b[2J"), `f:1: "labels.a\nb": "bad \x1b[2J"`)
}

// Any input gives an error of one line, or documents that are valid JSON and can be decoded without a panic.
func FuzzParse(f *testing.F) {
	for _, c := range accepted {
		f.Add([]byte(c.input))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		require.GreaterOrEqual(t, len(maskStrings(data)), len(data))
		documents, err := Parse("f", data, 64<<10)
		if err != nil {
			require.NotContains(t, err.Error(), "\n")
		}
		for _, d := range documents {
			require.True(t, json.Valid(d.JSON()))
			if err := d.Decode(new(settings)); err != nil {
				require.ErrorAs(t, err, new(*Error))
			}
		}
	})
}
