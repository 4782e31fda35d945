package generate

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/manifest"
)

func files(t *testing.T, contents map[string]string) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("dir/sub", 0o700))
	for name, content := range contents {
		require.NoError(t, os.WriteFile(name, []byte(content), 0o600))
	}
}

func TestSourcesStayAsTheyAre(t *testing.T) {
	t.Setenv("FROM_SHELL", "shell")
	files(t, map[string]string{
		"dir/a.conf": "one\n", "dir/sub/b": "deeper", "logo": "\xff\x00", "env": "\ufeff# note\r\n  A=\"1\" # 2\r\n\nB=\nFROM_SHELL\n",
	})
	c, err := ConfigMap(Sources{Literals: []string{"url=a=b,c"}, Files: []string{"dir", "logo", "other=dir/a.conf"}, EnvFiles: []string{"env"}})
	require.NoError(t, err)
	assert.Equal(t, map[string]string{"url": "a=b,c", "a.conf": "one\n", "other": "one\n", "A": `"1" # 2`, "B": "", "FROM_SHELL": "shell"}, c.Data)
	assert.Equal(t, map[string][]byte{"logo": {0xff, 0}}, c.BinaryData)
}

func TestMistakesQuoteNoValue(t *testing.T) {
	files(t, map[string]string{"export": "export A=hunter2", "lines": "A=x\nhunter2\n", "mac": "#\rA=hunter2", "utf16": "\xff\xfeA\x00", "half": strings.Repeat("x", manifest.MaxObjectSize/2)})
	for want, from := range map[string]Sources{
		"number 2 is not KEY=VALUE": {Literals: []string{"a=b", "hunter2"}},
		"given twice":               {Literals: []string{"a=hunter2", "a=c"}},
		`key "a/b"`:                 {Literals: []string{"a/b=hunter2"}},
		"no such file":              {Files: []string{"absent"}},
		"is a directory":            {Files: []string{"key=dir"}},
		"/dev/zero: the values are": {Files: []string{"/dev/zero"}},
		"larger than the limit":     {Files: []string{"a=half", "b=half"}},
		"export: line 1":            {EnvFiles: []string{"export"}},
		"lines: line 2":             {EnvFiles: []string{"lines"}},
		"carriage return":           {EnvFiles: []string{"mac"}},
		"not text in UTF-8":         {EnvFiles: []string{"utf16"}},
	} {
		_, err := Secret(from, "")
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "hunter2")
	}
	_, err := TLSSecret("export", "lines")
	assert.ErrorContains(t, err, "not a certificate and its key")
}

func FuzzVariables(f *testing.F) {
	f.Add([]byte("# a\nA=1\r\n B=2"))
	f.Fuzz(func(t *testing.T, text []byte) {
		v := values{data: map[string][]byte{}}
		_ = v.addVariables(text)
		for key := range v.data {
			require.NotContains(t, key, "/")
		}
	})
}
