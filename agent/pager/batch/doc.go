// Package batch is the wire format for a pod's memory. A stream is a sequence of operations on the target's slots and on its
// table that maps pages to slots. An [Encoder] writes it and a [Decoder] reads it.
//
// # Format
//
// All integers are little endian. A stream is a preamble followed by frames, and may end only between frames:
//
//	offset  size  field of the preamble
//	0       7     "drvpage"
//	7       1     version, 2
//	8       8     seed of the page hashes, see [Hasher]
//
//	offset  size  field of a frame
//	0       8     xxh3-64 of the rest of the frame, seeded with the frame's number in the stream, from 0
//	8       4     uncompressed length of the content, at most [MaxContent]
//	12      4     stored length of the content, at most the uncompressed length
//	16      4     length of the operations, at most [MaxOps]
//	20      1     compression of the content: 0 none, 1 one zstd frame (RFC 8878)
//	21      3     0
//	24      c     content
//	24+c    o     operations
//
// An operation is one byte for its [Kind], followed by its fields as varints (encoding/binary). Signed fields are relative to
// the previous operation in the frame, so an adjacent value takes one byte. "run" is three fields: the number of the space, the
// distance in pages from the end of the previous run, and the page count, at most [MaxRun]. "slot" is the distance from the end
// of the previous run of slots. Both positions are 0 at the start of a frame.
//
//	Pages   run slot          store the pages in consecutive slots. Content: the pages
//	Delta   run slot base n   one page, patched from slot base (a signed distance from slot; 0 patches in place).
//	                          Content: n bytes, see [AppendPatch]
//	Refs    run slot          the pages refer to slots whose content was sent earlier
//	Zeros   run               the pages are zero
//	Freed   run               the pages no longer exist
//	Ended   space             the space and all its pages are gone; its number can be reused
//	Absent  run slot          the pages refer to slots whose content comes later
//	Sum     entries hi lo     the expected checksum of the reader's table, see [Sum]
//	After   n                 what follows depends on the first n frames of the memory stream (images only)
//	Data    n                 part of an image or of a [Pack] stream. Content: n bytes
//	Same    slot n            n pages of an image, taken from these slots; zeros if slot is 0
//	End     size              the end of an image of size bytes. Content: its SHA-256, 32 bytes
//	space   n pid len name    assigns a number to a space; handled inside the decoder
//
// Contents appear in the order of their operations and fill the frame's content exactly. Slot 0 means zeros and never has
// content. A reader rejects anything unknown or beyond its limits, and checks the limits before it allocates.
package batch
