package network

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/process"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// unreadImage holds the datagrams that a pod had not read when it was frozen, as [route.Packets]. CRIU does not save them. The
// image exists only if there were any.
const unreadImage = "unread.packets"

// SaveUnread writes a pod's unread datagrams, if any, to the images directory and sends that image. A failure is only logged,
// since it loses nothing but those datagrams.
func (b *Buffer) SaveUnread(p state.Pod, images string, send chan<- migrate.Image) {
	unread, err := b.Router.Unread(p.UID, process.IDs(b.Driver, p))
	if len(unread) > 0 {
		path := filepath.Join(images, unreadImage)
		var text bytes.Buffer
		writeErr := errors.Join(unread.Write(&text), os.WriteFile(path, text.Bytes(), 0o600))
		if writeErr == nil {
			send <- migrate.Image{Name: unreadImage, Path: path}
		}
		err = errors.Join(err, writeErr)
	}
	if err != nil {
		b.Log.Warn("could not save a pod's unread datagrams; they are lost", "pod", p.Name, "err", err)
	}
}

// DeliverUnread delivers the saved datagrams to the pod, at most once.
func (b *Buffer) DeliverUnread(p migrate.Plan) {
	f, err := os.Open(b.unreadFile(p))
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	if err == nil {
		var unread route.Packets
		unread, err = route.ReadPackets(f)
		err = errors.Join(err, f.Close(), b.DropUnread(p), b.Router.Deliver(p.Pod.UID, unread))
	}
	if err != nil {
		b.Log.Warn("could not deliver a pod's unread datagrams; they are lost", "pod", p.Pod.Name, "err", err)
	}
}

func (b *Buffer) unreadFile(p migrate.Plan) string {
	return filepath.Join(b.Node.MoveDir(p.ID), "images", unreadImage)
}

// DropUnread removes the saved datagrams of a move.
func (b *Buffer) DropUnread(p migrate.Plan) error { return os.RemoveAll(b.unreadFile(p)) }
