package gossip

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"time"

	"github.com/hashicorp/serf/coordinate"
)

const (
	ackVersion = 1
	// maxAckRTTs keeps an ack near 300 bytes, and covers every pair in a mesh of 63 nodes. With the clock, that makes the 32
	// pairs that older agents accept.
	maxAckRTTs = 31
	// clockHash marks the pair that has the clock. Older agents take it for the round trip to a node without a name.
	clockHash = 0
	// maxDistance limits each round trip, and each part of a coordinate.
	maxDistance = 10 * time.Second
	dimensions  = 8
)

// An ack is what a node adds to its answer to a probe. It is not modified once it is built.
type ack struct {
	coordinate *coordinate.Coordinate
	rtts       map[uint32]time.Duration // by [nameHash]
	clock      uint32                   // the sender's Unix time, or 0
	received   time.Time                // not sent
}

func nameHash(node string) uint32 { return crc32.ChecksumIEEE([]byte(node)) }

func coordinateConfig() *coordinate.Config {
	c := coordinate.DefaultConfig()
	c.Dimensionality = dimensions // part of the encoding
	return c
}

func parts(c *coordinate.Coordinate) []*float64 {
	all := []*float64{&c.Error, &c.Adjustment, &c.Height}
	for i := range c.Vec {
		all = append(all, &c.Vec[i])
	}
	return all
}

// encode returns the version, the coordinate's parts as float32, and pairs of a name's hash and microseconds. All are big-endian.
func (a ack) encode() []byte {
	b := []byte{ackVersion}
	for _, part := range parts(a.coordinate) {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(float32(*part)))
	}
	for hash, rtt := range a.rtts {
		b = binary.BigEndian.AppendUint32(b, hash)
		b = binary.BigEndian.AppendUint32(b, uint32(rtt.Microseconds()))
	}
	if a.clock != 0 {
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, clockHash), a.clock)
	}
	return b
}

func decodeAck(b []byte) (_ ack, ok bool) {
	a := ack{coordinate: coordinate.NewCoordinate(coordinateConfig()), rtts: map[uint32]time.Duration{}}
	all := parts(a.coordinate)
	if rest := len(b) - 1 - 4*len(all); rest < 0 || rest%8 != 0 || rest/8 > maxAckRTTs+1 || b[0] != ackVersion {
		return ack{}, false
	}
	b = b[1:]
	for _, part := range all {
		*part, b = float64(math.Float32frombits(binary.BigEndian.Uint32(b))), b[4:]
		if math.IsNaN(*part) || math.Abs(*part) > maxDistance.Seconds() {
			return ack{}, false
		}
	}
	if a.coordinate.Error < 0 || a.coordinate.Height < 0 {
		return ack{}, false
	}
	for ; len(b) > 0; b = b[8:] {
		if hash, value := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]); hash == clockHash {
			a.clock = value
		} else {
			a.rtts[hash] = min(time.Duration(value)*time.Microsecond, maxDistance)
		}
	}
	return a, true
}
