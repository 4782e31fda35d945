package migration

import (
	"context"
	_ "embed"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/drover-mesh/drover/test/internal/resp"
)

//go:embed flood.lua
var floodScript []byte

const (
	perFlood   = 128      // overwrites that one command does
	floodNoise = 32 << 10 // bytes that their values are cut out of
)

// floodRedis overwrites KiBs all over the keys, each time that it has been answered, until ctx ends. The server has to be what is
// saturated, and not the client, which has to share its processors with the other host and the network: so the server does many
// for one command.
func floodRedis(ctx context.Context, c *resp.Conn, dice *rand.Rand, keys int, done func(answers int)) error {
	noise := make([]byte, floodNoise)
	number := func(n int) []byte { return strconv.AppendInt(nil, int64(n), 10) }
	for ctx.Err() == nil {
		for i := range noise {
			noise[i] = byte(dice.Uint32())
		}
		err := c.Send([]byte("EVAL"), floodScript, number(0), number(perFlood), number(dice.IntN(1<<31)), number(keys), number(slotsPerKey), noise)
		if err == nil {
			err = c.Flush()
		}
		if err != nil {
			return err
		}
		if n, err := c.Reply(); err != nil {
			return err
		} else if n != perFlood {
			return fmt.Errorf("redis did %d of %d overwrites", n, perFlood)
		}
		done(perFlood)
	}
	return nil
}
