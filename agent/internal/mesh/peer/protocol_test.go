package peer

import (
	"bytes"
	"testing"
)

func FuzzAnswer(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02\x07{}"))
	f.Add([]byte("\x00\x00\x00\x0d\x07{\"error\":\"x\"}"))
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = readResponse(bytes.NewReader(data)) })
}
