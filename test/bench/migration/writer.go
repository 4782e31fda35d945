package migration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/drover-mesh/drover/test/internal/resp"
	"github.com/drover-mesh/drover/test/workload/noise"
)

// redisWriter overwrites slots of a Redis over one connection.
type redisWriter struct {
	*resp.Conn
	data     *slots
	mine, of int // it owns every of-th slot, from mine on
	key, at  []byte
	value    [slotSize]byte
}

// send queues an overwrite of one of its slots, picked uniformly at random.
func (w *redisWriter) overwrite(dice *rand.Rand) (slot uint32, err error) {
	n := len(w.data.sent)
	slot = uint32(dice.IntN(n/w.of)*w.of + w.mine)
	w.data.sent[slot]++
	noise.Put(w.value[:], w.data.seed, slot, w.data.sent[slot])
	w.key = strconv.AppendInt(append(w.key[:0], "key:"...), int64(slot)/slotsPerKey, 10)
	w.at = strconv.AppendInt(w.at[:0], int64(slot)%slotsPerKey*slotSize, 10)
	return slot, w.Send([]byte("SETRANGE"), w.key, w.at, w.value[:])
}

// acknowledge reads the answer to an overwrite.
func (w *redisWriter) acknowledge(slot uint32) error {
	n, err := w.Reply()
	if err != nil {
		return err
	}
	if n != keySize {
		return fmt.Errorf("a value is %d bytes long instead of %d", n, keySize)
	}
	w.data.acked[slot]++
	return nil
}

func (w *redisWriter) dice() *rand.Rand {
	return rand.New(rand.NewPCG(w.data.seed, uint64(time.Now().UnixNano())+uint64(w.mine)))
}

// depth is how many overwrites a connection has under way at most. What clients have sent ahead lies in the pod's sockets, and crosses
// with it under the freeze: this is deep for a pipeline, and little beside that.
const depth = 64

// paced overwrites at a rate, whether it is answered or not, as long as no more than depth are under way.
func (w *redisWriter) paced(ctx context.Context, rate float64) error {
	under := make(chan uint32, depth)
	answered := make(chan error, 1)
	go func() {
		var err error
		for slot := range under {
			if err == nil {
				if err = w.acknowledge(slot); err != nil {
					w.Close()
				}
			}
		}
		answered <- err
	}()
	dice := w.dice()
	err := ticks(ctx, rate, func(n int) error {
		for range min(n, cap(under)-len(under)) {
			slot, err := w.overwrite(dice)
			under <- slot
			if err != nil {
				return err
			}
		}
		return w.Flush()
	})
	close(under)
	return errors.Join(<-answered, err)
}
