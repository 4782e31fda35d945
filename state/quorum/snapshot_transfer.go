package quorum

import (
	"bufio"
	"compress/flate"
	"errors"
	"io"

	"github.com/drover-mesh/drover/state"
)

// writeSnapshot sends a view to a follower. Compression matters, because a node without a state gets no lease until it has the whole
// snapshot.
func writeSnapshot(w *bufio.Writer, v state.View, replaced, deflate bool) error {
	head := writeMessage(w, frameSnapshot, snapshotHead{positionOf(v), replaced, deflate})
	if err := errors.Join(head, w.Flush()); err != nil { // flush now, so that the follower waits while the rest is encoded
		return err
	}
	write := v.Snapshot
	if deflate {
		write = func(w io.Writer) error { return deflated(w, v.Snapshot) }
	}
	if err := write(partWriter{w}); err != nil {
		return err
	}
	return writeFrame(w, framePart)
}

// deflated compresses what write writes.
func deflated(w io.Writer, write func(io.Writer) error) error {
	whole := bufio.NewWriterSize(w, maxPart) // flate writes only a few hundred bytes at a time
	z, err := flate.NewWriter(whole, flate.BestSpeed)
	if err != nil {
		return err
	}
	if err := write(z); err != nil {
		return err
	}
	return errors.Join(z.Close(), whole.Flush())
}

// readSnapshot reads the parts that follow a snapshotHead.
func readSnapshot(r io.Reader, deflated bool) (*state.Machine, error) {
	m, parts := state.New(), &partReader{r: r}
	if !deflated {
		return m, m.Restore(parts)
	}
	if err := m.Restore(io.LimitReader(flate.NewReader(parts), maxSnapshot)); err != nil {
		return nil, err
	}
	_, err := io.Copy(io.Discard, parts) // flate stops before the empty last part
	return m, err
}
