package network

import (
	"bytes"
	"context"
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

func readUnread(file string) (route.Packets, error) {
	f, err := os.Open(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return route.ReadPackets(f)
}

// RequeueOwn gives a restored pod the saved datagrams that can't come from the network: see [route.Router.DeliverOwn]. It must not
// run yet, or newer ones would overtake them. They are part of its state, so it also gets them from a checkpoint.
func (r *Router) RequeueOwn(ctx context.Context, uid, images string, pids func() []int) error {
	unread, err := readUnread(filepath.Join(images, unreadImage))
	if err != nil || len(unread) == 0 {
		return err
	}
	return r.DeliverOwn(ctx, uid, unread, pids)
}

// DeliverUnread delivers the other saved datagrams to the pod, at most once.
func (b *Buffer) DeliverUnread(p migrate.Plan) {
	unread, err := readUnread(b.unreadFile(p))
	if len(unread) > 0 {
		err = errors.Join(err, b.DropUnread(p), b.Router.Deliver(p.Pod.UID, unread))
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
