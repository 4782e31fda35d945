package batch

import (
	"fmt"
	"io"
)

// Pack sends what write writes to w as a stream of [Data] alone: packed where that pays. linkRate is as in [EncoderOptions].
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

// Unpack lets read read what [Pack] has sent. It gets [ErrCorrupt] for a stream that has anything else.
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
	rest []byte // of the last operation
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
