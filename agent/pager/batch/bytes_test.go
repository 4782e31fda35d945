package batch

import (
	"bytes"
	"crypto/rand"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

func unpackAll(stream io.Reader) (all []byte, err error) {
	err = Unpack(stream, func(r io.Reader) error {
		all, err = io.ReadAll(r)
		return err
	})
	return all, err
}

func TestBytesCrossPackedWhereThatPays(t *testing.T) {
	content := make([]byte, 8*MaxContent+5)
	_, _ = rand.Read(content[:2*MaxContent]) // never fails
	var stream bytes.Buffer
	require.NoError(t, Pack(&stream, nil, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}))
	require.Less(t, stream.Len(), 4*MaxContent)

	_, err := unpackAll(bytes.NewReader(stream.Bytes()[:MaxContent]))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	got, err := unpackAll(&stream)
	require.NoError(t, err)
	require.Equal(t, content, got)
}

func TestPagesAreNotTakenForBytes(t *testing.T) {
	var stream bytes.Buffer
	e, err := NewEncoder(&stream, EncoderOptions{})
	require.NoError(t, err)
	require.NoError(t, e.Zeros(pager.Run{Space: pager.Space{Container: "c", Pid: 1}, Pages: 1}))
	require.NoError(t, e.Flush())
	_, err = unpackAll(&stream)
	require.ErrorIs(t, err, ErrCorrupt)
}
