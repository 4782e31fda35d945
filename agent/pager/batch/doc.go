// Package batch is the form in which the memory of a pod crosses from its source to its target: a stream of operations on the
// target's slots and on its table of which page has which slot. An [Encoder] writes it, a [Decoder] reads it.
//
// # Format
//
// All integers are little endian. A stream is a preamble and frames up to its end, which comes between two frames:
//
//	offset  size  field of the preamble
//	0       7     "drvpage"
//	7       1     version, 2
//	8       8     seed of the page hashes, [Hasher]
//
//	offset  size  field of a frame
//	0       8     xxh3-64 of all that follows in the frame; its seed is the number of the frame in the stream, from 0
//	8       4     length of the content, at most [MaxContent]
//	12      4     length of the content as it is in the frame: at most the former
//	16      4     length of the operations, at most [MaxOps]
//	20      1     how the content is packed: 0 not at all, 1 one zstd frame (RFC 8878)
//	21      3     0
//	24      c     content
//	24+c    o     operations
//
// An operation is a byte, its [Kind], and its fields as varints (encoding/binary). Signed fields are relative to what the
// operation before has left in the frame, so that what is adjacent costs a byte: "run" is the number of the space, the
// distance of its first page from the end of the last run, in pages, and their number, at most [MaxRun]; "slot" is the distance from the
// end of the last run of slots. All are 0 at the start of a frame.
//
//	Pages   run slot        the pages now have this content and these slots, one after the other. Content: the pages
//	Delta   run slot base n the one page is the content of slot base (a signed distance from slot), patched. Content: n bytes,
//	                        see [AppendPatch]. base may be slot: then it is changed in place
//	Refs    run slot        the pages have these slots, whose content came before
//	Zeros   run             the pages are zero
//	Freed   run             the pages are not there any more
//	Ended   space           the space is gone, with all its pages. Its number is free again
//	Absent  run slot        the pages have these slots; their content has not come yet
//	Sum     entries hi lo   what the reader's table must add up to, see [Sum]
//	After   n               what follows needs what the first n frames of the memory's own stream bring (images only)
//	Data    n               n bytes of an image, or of [Pack]. Content: they
//	Same    slot n          n pages of an image, which these slots have; if slot is 0, zeros
//	End     size            the end of an image of so many bytes. Content: its SHA-256, 32 bytes
//	space   n pid len name  gives a space its number; never seen by who reads operations
//
// Contents lie in the order of their operations, and fill the content of their frame exactly. Slot 0 is zeros and never has
// content. A reader refuses all that it doesn't know, and whatever is beyond its limits; the limits hold before anything is
// allocated.
package batch
