package batch

import (
	"errors"

	"github.com/drover-mesh/drover/agent/pager"
)

// The limits of a stream.
const (
	MaxContent = 256 << 10 // uncompressed bytes of content in a frame
	MaxOps     = 64 << 10  // bytes of operations in a frame
	MaxRun     = 1 << 20   // pages of one operation: 4 GiB
	MaxSpaces  = 1 << 16   // spaces that have a number at the same time
	MaxName    = 255       // bytes of the name of a container
	MaxAddress = 1 << 57   // upper bound of addresses; x86-64 and arm64 map less
)

// ErrCorrupt means that the input is not in this format or was damaged in transit. The rest of the stream can't be read.
var ErrCorrupt = errors.New("corrupt stream of memory pages")

// Kind is what an operation does.
type Kind uint8

// The operations; see the package documentation. Their numbers are part of the format.
const (
	Pages  Kind = 1
	Delta  Kind = 2
	Refs   Kind = 3
	Zeros  Kind = 4
	Freed  Kind = 5
	Ended  Kind = 6
	Absent Kind = 7
	SumIs  Kind = 9
	After  Kind = 16
	Data   Kind = 17
	Same   Kind = 18
	End    Kind = 19

	define Kind = 32 // gives a space its number
)

// Op is an operation read by a [Decoder]. Fields that its kind doesn't use are zero.
type Op struct {
	Kind Kind
	Run  pager.Run  // Pages, Delta (one page), Refs, Zeros, Freed, Absent; Ended sets only the space
	Slot pager.Slot // Pages, Delta, Refs, Absent, Same: the first of consecutive slots, all within the limit
	Base pager.Slot // Delta: the slot to patch, which may be Slot or Zero

	// Content holds the pages (Run.Pages * pager.PageSize bytes), the validated patch of a Delta, the bytes of Data, or the
	// SHA-256 of an End. It is valid only until the next operation is read.
	Content []byte

	N   uint64 // After: frames. Same: pages. End: bytes of the image
	Sum Sum    // SumIs
}
