package quorum

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/state"
)

// The protocol between a server and a follower. The follower sends a hello. The server then sends server info periodically, with
// snapshots and entries in between. A frame is its type (one byte), the payload length (four bytes, big-endian) and the payload.
const (
	frameHello    = 1 // JSON: hello
	frameInfo     = 2 // JSON: serverInfo
	frameSnapshot = 3 // JSON: snapshotHead
	framePart     = 4 // of the snapshot; an empty one ends it
	frameEntry    = 5 // the index (eight bytes, big-endian) and the encoded command
	frameBeat     = 6 // padding; the server info is unchanged
	frameSwitch   = 7 // empty; the follower continues on a large stream, or leaves one
	frameResume   = 8 // empty; the entries continue from hello.Saved
)

const (
	// maxFrame bounds a payload.
	maxFrame = 8 + state.MaxCommand
	// maxPart is the size of a snapshot part, and of any single write.
	maxPart = 32 << 10
	// beatPadding makes a beat as large as the transport's heartbeat, which it replaces.
	beatPadding = 11
	// maxSnapshot bounds a whole snapshot, in bytes.
	maxSnapshot = 512 << 20
)

var errSwitch = errors.New("it continues on another stream")

// hello is a follower's first message.
type hello struct {
	Node string   `json:"node"`
	At   position `json:"at"`
	// Deflate means that the follower accepts compressed snapshots. Older versions don't.
	Deflate bool `json:"deflate,omitempty"`
	// Frugal means that it knows frameBeat and frameSwitch.
	Frugal bool `json:"frugal,omitempty"`
	// Large means that the stream is from Config.DialLarge.
	Large bool `json:"large,omitempty"`
	// Saved is the position of Config.Saved, while the follower has no other state.
	Saved position `json:"saved,omitzero"`
}

// serverInfo is a server's view of the mesh. It doubles as a heartbeat.
type serverInfo struct {
	// Mesh is the ID of its mesh, empty until that is set.
	Mesh string `json:"mesh"`
	// Era is the server's recovery generation.
	Era uint64 `json:"era,omitempty"`
	// Leader is empty while the server knows none.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Index is the latest that the server knows of. Its change alone causes no new info.
	Index uint64 `json:"index,omitempty"`
	// Voters and Joining are the members of Raft's configuration, by name.
	Voters  []string `json:"voters"`
	Joining []string `json:"joining"`
}

// snapshotHead begins a snapshot.
type snapshotHead struct {
	At position `json:"at"`
	// Replaced means that the follower's state is not part of the mesh's history, because of a recovery.
	Replaced bool `json:"replaced"`
	// Deflated means that the parts are compressed (RFC 1951).
	Deflated bool `json:"deflated,omitempty"`
}

// writeFrame writes a frame whose payload is parts.
func writeFrame(w io.Writer, kind byte, parts ...[]byte) error {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	head := binary.BigEndian.AppendUint32([]byte{kind}, uint32(size))
	for _, p := range append([][]byte{head}, parts...) {
		if _, err := w.Write(p); err != nil {
			return err
		}
	}
	return nil
}

// writeMessage writes a frame whose payload is v in JSON.
func writeMessage(w io.Writer, kind byte, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeFrame(w, kind, data)
}

// readFrame reads a frame. The payload is the caller's.
func readFrame(r io.Reader) (kind byte, payload []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxFrame {
		return 0, nil, fmt.Errorf("a frame of %d bytes is larger than the limit of %d", size, maxFrame)
	}
	payload = make([]byte, size)
	_, err = io.ReadFull(r, payload)
	return head[0], payload, err
}

// readMessage reads a JSON frame, which must be of the wanted type.
func readMessage(r io.Reader, want byte, v any) error {
	kind, payload, err := readFrame(r)
	if err != nil {
		return err
	}
	if kind != want {
		return fmt.Errorf("frame of type %d where %d should be", kind, want)
	}
	return json.Unmarshal(payload, v)
}

// writeEntry writes an entry.
func writeEntry(w io.Writer, e entry) error {
	return writeFrame(w, frameEntry, binary.BigEndian.AppendUint64(nil, e.at.Index), e.data)
}

// readEntry parses the payload of an entry.
func readEntry(payload []byte) (index uint64, data []byte, err error) {
	if len(payload) < 8 {
		return 0, nil, fmt.Errorf("an entry of %d bytes", len(payload))
	}
	return binary.BigEndian.Uint64(payload), payload[8:], nil
}

// partWriter splits a snapshot into parts.
type partWriter struct{ w io.Writer }

func (p partWriter) Write(data []byte) (n int, err error) {
	for n < len(data) {
		part := data[n:min(n+maxPart, len(data))]
		if err := writeFrame(p.w, framePart, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// partReader joins the parts of a snapshot.
type partReader struct {
	r    io.Reader
	part []byte
	size int
	done bool
}

func (p *partReader) Read(b []byte) (int, error) {
	for len(p.part) == 0 {
		if p.done {
			return 0, io.EOF
		}
		kind, part, err := readFrame(p.r)
		switch {
		case errors.Is(err, io.EOF):
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		case kind != framePart:
			return 0, fmt.Errorf("frame of type %d within a snapshot", kind)
		}
		p.part, p.done = part, len(part) == 0
		if p.size += len(part); p.size > maxSnapshot {
			return 0, fmt.Errorf("a snapshot larger than the limit of %d bytes", maxSnapshot)
		}
	}
	n := copy(b, p.part)
	p.part = p.part[n:]
	return n, nil
}
