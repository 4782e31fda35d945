package frame

import "github.com/drover-mesh/drover/transport/wire"

// Frame types. Their numbers are part of the wire protocol and of stored checkpoints.
const (
	Preflight wire.Type = 1 + iota
	Prepare
	Layer
	Upper
	Images
	TakeOver
	Response
	Milestone
	Image
	Data
	End
	Tree
	Log
	Fetch
	Pages
	Get
	Held
	Files
	Standby
	Arrived
	Ready
	Replace
	AwaitEnd
	Token
	Secret
	Cold
)

const (
	// MaxMessage is the size limit of a request or response. A plan includes the pod's manifest, which is at most 1 MiB.
	MaxMessage = 4 << 20
	// MaxData is the size limit of a received data frame.
	MaxData = 64 << 10
	// Chunk is the size of a sent data frame, chosen so that payload and header fit in one write.
	Chunk = 60 << 10
)
