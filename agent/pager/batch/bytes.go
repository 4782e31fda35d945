package batch

import (
	"fmt"
	"io"
)

// Pack sends the output of write to w as a stream of [Data] operations, compressed where that saves time. linkRate is as in
// [EncoderOptions].
func Pack(w io.Writer, linkRate func() float64, write func(io.Writer) error) error {
	e, err := NewEncoder(w, EncoderOptions{LinkRate: linkRate})
	if err != nil {
		return err
	}
	if err := write(dataWriter{e}); err != nil {
		return err
	}
	return e.Flush()
}

type dataWriter struct{ e *Encoder }

func (w dataWriter) Write(b []byte) (int, error) {
	if err := w.e.Data(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Unpack calls read with a reader of the data that [Pack] sent. The reader returns [ErrCorrupt] for any other operation.
func Unpack(r io.Reader, read func(io.Reader) error) error {
	d, err := NewDecoder(r, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	return read(&dataReader{d: d})
}

type dataReader struct {
	d    *Decoder
	rest []byte // unread content of the last operation
}

func (r *dataReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		op, err := r.d.Next()
		if err != nil {
			return 0, err
		}
		if op.Kind != Data {
			return 0, fmt.Errorf("%w: operation %d among mere bytes", ErrCorrupt, op.Kind)
		}
		r.rest = op.Content
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
