package frame

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport/wire"
)

func TestBodyRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, Chunk - 1, Chunk, Chunk + 1, MaxData, 5*Chunk + 3} {
		sent := bytes.Repeat([]byte("0123456789abcdef!"), n/17+1)[:n]
		var stream bytes.Buffer
		require.NoError(t, WriteBody(&stream, func(w io.Writer) error {
			_, err := io.Copy(w, iotest.OneByteReader(bytes.NewReader(sent)))
			return err
		}))
		require.NoError(t, WriteBody(&stream, func(w io.Writer) error { _, err := w.Write(sent); return err }))
		for range 2 {
			got, err := io.ReadAll(&Body{r: iotest.HalfReader(&stream)})
			require.NoError(t, err)
			require.True(t, bytes.Equal(sent, got), "%d bytes", n)
		}
		require.Zero(t, stream.Len())
	}
}

func TestTruncatedBodyFails(t *testing.T) {
	var stream bytes.Buffer
	require.NoError(t, WriteBody(&stream, func(w io.Writer) error { _, err := w.Write(make([]byte, 100)); return err }))
	for n := range stream.Len() {
		_, err := io.ReadAll(&Body{r: bytes.NewReader(stream.Bytes()[:n])})
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "cut after %d bytes", n)
	}
}

func TestFailedWriteSendsNoEndFrame(t *testing.T) {
	var stream bytes.Buffer
	require.Error(t, WriteBody(&stream, func(w io.Writer) error {
		_, err := w.Write(make([]byte, 2*Chunk))
		return errors.Join(err, errors.New("the file can't be read"))
	}))
	_, err := io.ReadAll(&Body{r: &stream})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

func TestMalformedBodyFails(t *testing.T) {
	for name, write := range map[string]func(w io.Writer) error{
		"wrong frame type":       func(w io.Writer) error { return wire.WriteFrame(w, Image, []byte(`{"name":"x"}`)) },
		"end frame with payload": func(w io.Writer) error { return wire.WriteFrame(w, End, []byte("x")) },
		"oversized frame":        func(w io.Writer) error { return wire.WriteFrame(w, Data, make([]byte, MaxData+1)) },
	} {
		var stream bytes.Buffer
		require.NoError(t, write(&stream))
		got, err := io.ReadAll(&Body{r: &stream})
		require.Error(t, err, name)
		require.Empty(t, got, name)
	}
}

func FuzzBody(f *testing.F) {
	var stream bytes.Buffer
	_ = WriteBody(&stream, func(w io.Writer) error { _, err := w.Write([]byte("hello")); return err })
	f.Add(stream.Bytes())
	f.Add(stream.Bytes()[:4])
	f.Add([]byte("\xff\xff\xff\xff\x0a"))
	f.Add([]byte("\x00\x00\x00\x00\x0a\x00\x00\x00\x00\x0a"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		got, err := io.ReadAll(&Body{r: r})
		if len(got) > len(data) {
			t.Fatalf("%d bytes out of %d", len(got), len(data))
		}
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := WriteBody(&again, func(w io.Writer) error { _, err := w.Write(got); return err }); err != nil {
			t.Fatal(err)
		}
		if back, err := io.ReadAll(&Body{r: &again}); err != nil || !bytes.Equal(back, got) {
			t.Fatalf("got %q, %v; want %q", back, err, got)
		}
	})
}
