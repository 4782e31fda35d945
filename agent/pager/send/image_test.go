package send_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/send"
)

// sentImage is an image and its encoded stream.
type sentImage struct {
	content, stream []byte
}

func sendImage(t *testing.T, s *send.Sender, content []byte) sentImage {
	t.Helper()
	var stream bytes.Buffer
	size, digest, err := s.Image(context.Background(), bytes.NewReader(content), &stream)
	require.NoError(t, err)
	require.EqualValues(t, len(content), size)
	require.Equal(t, sha256.Sum256(content), digest)
	return sentImage{content, stream.Bytes()}
}

func (i sentImage) require(t *testing.T, m *target) (after uint64) {
	t.Helper()
	got, after, size, digest, err := m.image(bytes.NewReader(i.stream))
	require.NoError(t, err)
	require.True(t, bytes.Equal(i.content, got), "an image of %d bytes", len(i.content))
	require.EqualValues(t, len(i.content), size)
	sum := sha256.Sum256(i.content)
	require.Equal(t, sum[:], digest)
	return after
}

func TestImagesCrossAsReferencesToWhatTheTargetHas(t *testing.T) {
	p := newPod(3, true)
	p.restless = false
	for range 400 {
		p.mutate()
	}
	var images []sentImage
	var memory []byte
	for _, of := range p.spaces {
		for _, n := range sorted(of) {
			memory = append(memory, of[n]...)
		}
	}
	random := append(append(p.random(), p.random()...), p.random()...)
	var before sentImage
	m := move(t, p, 1, send.Options{}, func(s *send.Sender) {
		before = sendImage(t, s, memory)
		// Later changes must not overwrite the slots that images refer to.
		for range 500 {
			p.mutate()
		}
		p.frozen = true
		_, _, err := s.Final(context.Background())
		require.NoError(t, err)
		for _, content := range [][]byte{
			nil, []byte("a"), random[:100], random, random[:2*pager.PageSize+1], memory, append(bytes.Clone(memory), random[:5]...),
			append(append(bytes.Clone(random), memory...), make([]byte, 50*pager.PageSize)...),
		} {
			images = append(images, sendImage(t, s, content))
		}
	})
	require.Zero(t, before.require(t, m), "before the freeze there are no references: slots are still given out again")
	for _, i := range images {
		require.LessOrEqual(t, i.require(t, m), m.frames())
	}
	require.Less(t, len(images[5].stream), len(memory)*4/5)
}

// TestImagesRunBesideTheFinalTransfer sends an image while Final runs.
func TestImagesRunBesideTheFinalTransfer(t *testing.T) {
	seeds := uint64(5)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		p := newPod(seed, true)
		var memory []byte
		images := make(chan sentImage, 1)
		m := move(t, p, 3, send.Options{}, func(s *send.Sender) {
			for _, of := range p.spaces {
				for _, n := range sorted(of) {
					memory = append(memory, of[n]...)
				}
			}
			p.frozen = true
			go func() { images <- sendImage(t, s, memory) }()
			_, _, err := s.Final(context.Background())
			require.NoError(t, err)
			i := <-images
			images <- i
		})
		requireEqual(t, p, m)
		i := <-images
		require.LessOrEqual(t, i.require(t, m), m.frames())
	}
}
