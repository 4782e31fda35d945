package echo

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const testNonce = "ABCDEFGHIJKLMNO"

func TestAnOlderAgentsAnswerHasNoMTU(t *testing.T) {
	for tail, want := range map[string]int{"": 0, "\x00\x00\x00": 0, "\x05\xaa": 1450} {
		nonce, mtu := readAnswer([]byte("\x02" + testNonce + tail))
		require.Equal(t, testNonce, nonce)
		require.Equal(t, want, mtu)
	}
}

func FuzzReadAnswer(f *testing.F) {
	f.Add([]byte("\x02" + testNonce + "\x05\xaa"))
	f.Add([]byte("\x01" + testNonce))
	f.Fuzz(func(t *testing.T, frame []byte) {
		if nonce, _ := readAnswer(frame); nonce != "" {
			require.Equal(t, "\x02"+nonce, string(frame[:headerSize]))
		}
	})
}
