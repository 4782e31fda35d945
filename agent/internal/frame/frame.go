package frame

import "github.com/drover-mesh/drover/transport/wire"

// The types of frames. Their numbers are part of the wire protocol and of stored checkpoints.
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
)

const (
	// MaxMessage bounds a call or an answer: a plan carries the pod's manifest, of 1 MiB at most.
	MaxMessage = 4 << 20
	// MaxData bounds a frame of data, and chunk is what is sent: with its header it is one write.
	MaxData = 64 << 10
	Chunk   = 60 << 10
)
