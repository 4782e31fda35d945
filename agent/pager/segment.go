package pager

import "fmt"

// Segment is a segment of System V shared memory: shmget(2).
type Segment struct {
	ID   int
	Key  int32 // IPC_PRIVATE once it is removed, while it lives on for those that are attached
	Size int64 // bytes
}

// segmentMark is sharedMark for those, and segmentName all of their names.
const (
	segmentMark = "#"
	segmentName = segmentMark + "%d,%d"
)

// Space is the segment's. Its addresses are offsets in it.
func (s Segment) Space() Space {
	return Space{Container: fmt.Sprintf(segmentName, s.Key, s.Size), Pid: s.ID}
}

// Segment tells such a space, and what it was made of.
func (s Space) Segment() (of Segment, ok bool) {
	of.ID = s.Pid
	_, err := fmt.Sscanf(s.Container, segmentName, &of.Key, &of.Size)
	return of, err == nil
}
