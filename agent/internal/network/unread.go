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

// unreadImage has the datagrams that a pod had not read when it was frozen: [route.Packets]. CRIU doesn't keep them. It is there if there were any.
const unreadImage = "unread.packets"

// SaveUnread writes them to a directory of images, and sends that image if there are any. To fail costs no more than them.
func (b *Buffer) SaveUnread(p state.Pod, images string, send chan<- migrate.Image) {
	unread, err := b.Router.Unread(p.UID, process.IDs(b.Driver, p))
	if len(unread) > 0 {
		path := filepath.Join(images, unreadImage)
		var text bytes.Buffer
		written := errors.Join(unread.Write(&text), os.WriteFile(path, text.Bytes(), 0o600))
		if written == nil {
			send <- migrate.Image{Name: unreadImage, Path: path}
		}
		err = errors.Join(err, written)
	}
	if err != nil {
		b.Log.Warn("datagrams that a pod has not read are lost", "pod", p.Name, "err", err)
	}
}

// DeliverUnread gives them to the pod, once.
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
		b.Log.Warn("datagrams that a pod had not read are lost", "pod", p.Pod.Name, "err", err)
	}
}

func (b *Buffer) unreadFile(p migrate.Plan) string {
	return filepath.Join(b.Node.MoveDir(p.ID), "images", unreadImage)
}

func (b *Buffer) DropUnread(p migrate.Plan) error { return os.RemoveAll(b.unreadFile(p)) }
