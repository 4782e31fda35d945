package routing

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// unreadImage holds the datagrams that a pod had not read when it was frozen, as [route.Packets]. CRIU does not save them. The
// image exists only if there were any.
const unreadImage = "unread.packets"

// restFile is beside unreadImage once RequeueOwn has delivered a part of that, and holds the rest. The image stays whole, because a
// restore may be repeated.
const restFile = "unread-rest.packets"

// SaveUnread writes a pod's unread datagrams, if any, to the images directory and sends that image. A failure is only logged,
// since it loses nothing but those datagrams.
func (b *Buffer) SaveUnread(p state.Pod, images string, send chan<- migrate.Image) {
	unread, err := b.Router.Unread(p.UID, process.IDs(b.Driver, p))
	if len(unread) > 0 {
		path := filepath.Join(images, unreadImage)
		writeErr := writeUnread(path, unread)
		if writeErr == nil {
			send <- migrate.Image{Name: unreadImage, Path: path}
		}
		err = errors.Join(err, writeErr)
	}
	if err != nil {
		b.Log.Warn("could not save a pod's unread datagrams; they are lost", "pod", p.Name, "err", err)
	}
}

func writeUnread(file string, unread route.Packets) error {
	var text bytes.Buffer
	return errors.Join(unread.Write(&text), os.WriteFile(file, text.Bytes(), 0o600))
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
	rest, err := r.DeliverOwn(ctx, uid, unread, pids)
	if err != nil || len(rest) == len(unread) {
		return err
	}
	return writeUnread(filepath.Join(images, restFile), rest)
}

// undelivered returns the saved datagrams that RequeueOwn has left.
func undelivered(images string) (route.Packets, error) {
	file := filepath.Join(images, restFile)
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		file = filepath.Join(images, unreadImage)
	}
	return readUnread(file)
}

// DeliverUnread delivers the other saved datagrams to the pod, at most once.
func (b *Buffer) DeliverUnread(p migrate.Plan) {
	unread, err := undelivered(b.imagesDir(p))
	if len(unread) > 0 {
		err = errors.Join(err, b.DropUnread(p), b.Router.Deliver(p.Pod.UID, unread))
	}
	if err != nil {
		b.Log.Warn("could not deliver a pod's unread datagrams; they are lost", "pod", p.Pod.Name, "err", err)
	}
}

func (b *Buffer) imagesDir(p migrate.Plan) string {
	return filepath.Join(b.Node.MoveDir(p.ID), "images")
}

// AddUnread has more packets delivered after the saved datagrams of a restore, whose images may be links.
func (b *Buffer) AddUnread(p migrate.Plan, more route.Packets) error {
	if len(more) == 0 {
		return nil
	}
	file := filepath.Join(b.imagesDir(p), unreadImage)
	unread, err := readUnread(file)
	return errors.Join(err, os.RemoveAll(file), writeUnread(file, append(unread, more...)))
}

// DropUnread removes the saved datagrams of a move.
func (b *Buffer) DropUnread(p migrate.Plan) error {
	images := b.imagesDir(p)
	return errors.Join(os.RemoveAll(filepath.Join(images, unreadImage)), os.RemoveAll(filepath.Join(images, restFile)))
}
