package store

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// sealing is the environment variable that makes the test binary seal a store in the given directory repeatedly.
const sealing = "DROVER_TEST_SEALING"

func TestMain(m *testing.M) {
	if dir := os.Getenv(sealing); dir != "" {
		fmt.Fprintln(os.Stderr, sealForEver(dir))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// sealForEver makes a store and seals it until it is killed. It writes a line before each seal.
func sealForEver(dir string) error {
	s, err := Create(dir, gib)
	if err != nil {
		return err
	}
	var stream bytes.Buffer
	e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: seed})
	if err != nil {
		return err
	}
	if err := writeMuch(e); err != nil {
		return err
	}
	if err := s.Receive(context.Background(), &stream); err != nil {
		return err
	}
	for {
		fmt.Println("sealing")
		if err := s.Seal(s.sum); err != nil {
			return err
		}
	}
}

// much is the number of pages in the killed store, enough for its table to be written in many pieces.
const much = 100_000

func writeMuch(e *batch.Encoder) error {
	if err := e.Pages(run(web, 0, 1), 1, page('a')); err != nil {
		return err
	}
	for i := range much {
		if err := e.Refs(run(db, uint64(i)*2*pager.PageSize, 1), 1); err != nil {
			return err
		}
	}
	if err := e.Absent(run(web, 0x100000, 50), 2); err != nil {
		return err
	}
	return e.Flush()
}
