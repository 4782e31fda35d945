package offload

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// packet is VXLAN with that much TCP data in it, as the kernel hands it over.
func packet(data int) []byte {
	p := make([]byte, outer+ipv4+32+data)
	copy(p, []byte{0x45, 0, 0, 0, 0, 7, 0, 0, 64, 17, 0, 0, 10, 77, 1, 1, 10, 77, 2, 1, 0xc0, 1, 0x12, 0xb5})
	copy(p[ipv4+8:], []byte{8, 0, 0, 0, 0, 15, 0xf8, 0, 2, 0x76, 10, 77, 2, 1, 2, 0x76, 10, 77, 1, 1, 8, 0})
	copy(p[outer:], []byte{0x45, 0, 0, 0, 0xff, 0xff, 0x40, 0, 63, 6, 0, 0, 10, 88, 0, 5, 10, 88, 0, 6})
	copy(p[outer+ipv4:], []byte{0x18, 0xeb, 0x18, 0xeb, 0xff, 0xff, 0xff, 0, 1, 2, 3, 4, 8 << 4, ack | psh, 1, 0, 0, 0, 0, 0, 1, 1, 8, 10, 1, 2, 3, 4, 5, 6, 7, 8})
	random := rand.New(rand.NewPCG(uint64(data), 0))
	for i := outer + ipv4 + 32; i < len(p); i++ {
		p[i] = byte(random.Uint32())
	}
	lengthen(p, len(p), 0)
	return p
}

// slowSum is the checksum as RFC 1071 defines it.
func slowSum(b []byte, s uint32) uint16 {
	for i := 0; i < len(b); i += 2 {
		s += uint32(b[i]) << 8
		if i+1 < len(b) {
			s += uint32(b[i+1])
		}
		s = s>>16 + s&0xffff
	}
	return uint16(s>>16 + s&0xffff)
}

func TestSum(t *testing.T) {
	b := make([]byte, 2000)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	for n := range b {
		require.Equal(t, slowSum(b[:n], 0), fold(sum(b[:n], 0)), n)
	}
}

// What is cut is right by itself, and joined again it is what it was.
func TestCutAndJoin(t *testing.T) {
	const offset = 16
	for _, length := range []int{1, 1000, 1338, 1339, 5000, 64000} {
		whole := packet(length)
		bufs, sizes := make([][]byte, 128), make([]int, 128)
		for i := range bufs {
			bufs[i] = make([]byte, 2000)
		}
		n := cut(bytes.Clone(whole), 1338, bufs, sizes, offset)
		require.Equal(t, (length+1337)/1338, n)
		data := []byte{}
		for i := range n {
			bufs[i] = bufs[i][:offset+sizes[i]]
			p := bufs[i][offset:]
			require.Equal(t, uint16(0xffff), slowSum(p[:ipv4], 0), "IPv4")
			require.Equal(t, uint16(0xffff), slowSum(p[outer:outer+ipv4], 0), "the pod's IPv4")
			require.True(t, plain(p, outer+ipv4) || i == n-1, "TCP")
			require.Equal(t, len(p), int(binary.BigEndian.Uint16(p[2:])))
			require.Equal(t, i == n-1, p[outer+ipv4+flagsAt]&psh != 0)
			_, at := parts(p)
			data = append(data, p[at:]...)
		}
		require.Equal(t, whole[outer+ipv4+32:], data)
		require.Equal(t, n, join(bufs[:n], offset))
		first := bufs[0][offset:]
		lengthen(first, len(whole), psh)
		require.Equal(t, whole[:outer+ipv4+32], first[:outer+ipv4+32])
	}
}

func TestTCPOutsideVXLANIsCut(t *testing.T) {
	whole := packet(5000)[outer:]
	bufs, sizes := [][]byte{make([]byte, 2000), make([]byte, 2000), make([]byte, 2000), make([]byte, 2000)}, make([]int, 4)
	require.Equal(t, 4, cut(bytes.Clone(whole), 1338, bufs, sizes, 0))
	var data []byte
	for i, size := range sizes {
		p := bufs[i][:size]
		require.Equal(t, uint16(0xffff), slowSum(p[:ipv4], 0), "IPv4")
		require.Equal(t, uint16(0xffff), slowSum(p[ipv4:], uint32(fold(pseudo(p)))), "TCP")
		require.Equal(t, size, int(binary.BigEndian.Uint16(p[2:])))
		require.Equal(t, binary.BigEndian.Uint32(whole[ipv4+4:])+uint32(len(data)), binary.BigEndian.Uint32(p[ipv4+4:]))
		data = append(data, p[ipv4+32:]...)
	}
	require.Equal(t, whole[ipv4+32:], data)
}

func TestWhatIsNotJoined(t *testing.T) {
	for name, change := range map[string]func(p []byte){
		"damaged":          func(p []byte) { p[len(p)-1]++ },
		"another port":     func(p []byte) { p[outer+ipv4]++; repair(p) },
		"another network":  func(p []byte) { p[ipv4+8+5]++ },
		"a gap":            func(p []byte) { p[outer+ipv4+7]++; repair(p) },
		"it ends":          func(p []byte) { p[outer+ipv4+flagsAt] |= fin; repair(p) },
		"another option":   func(p []byte) { p[outer+ipv4+30]++; repair(p) },
		"a fragment":       func(p []byte) { p[outer+6] |= 0x20 },
		"another protocol": func(p []byte) { p[outer+9] = 17 },
	} {
		bufs, sizes := [][]byte{make([]byte, 2000), make([]byte, 2000), make([]byte, 2000)}, make([]int, 3)
		require.Equal(t, 3, cut(packet(3000), 1000, bufs, sizes, 0))
		for i := range bufs {
			bufs[i] = bufs[i][:sizes[i]]
		}
		change(bufs[1])
		require.Equal(t, 1, join(bufs, 0), name)
	}
}

// repair makes a packet's TCP checksum right.
func repair(p []byte) {
	tcp := p[outer+ipv4:]
	binary.BigEndian.PutUint16(tcp[checksumAt:], 0)
	binary.BigEndian.PutUint16(tcp[checksumAt:], ^fold(sum(tcp, pseudo(p[outer:]))))
}

// Any packet may come out of a tunnel.
func FuzzJoin(f *testing.F) {
	f.Add(packet(10), packet(20))
	f.Add([]byte{}, []byte{0x45})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		n := join([][]byte{a, b}, 0)
		require.True(t, n == 1 || n == 2)
		bufs := [][]byte{make([]byte, 1<<17), make([]byte, 1<<17)}
		cut(a, 1000, bufs, make([]int, 2), 0)
	})
}

func BenchmarkSum(b *testing.B) {
	p := make([]byte, 1400)
	b.SetBytes(int64(len(p)))
	for b.Loop() {
		sum(p, 0)
	}
}
