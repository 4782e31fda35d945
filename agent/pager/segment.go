package pager

import "fmt"

// Segment is a segment of System V shared memory: shmget(2).
type Segment struct {
	ID   int
	Key  int32 // IPC_PRIVATE if the segment was removed but is still attached
	Size int64 // bytes
}

// segmentMark is like sharedMark, for segments. segmentName is the format of their names.
const (
	segmentMark = "#"
	segmentName = segmentMark + "%d,%d"
)

// Space returns the segment's space. Its addresses are offsets in the segment.
func (s Segment) Space() Space {
	return Space{Container: fmt.Sprintf(segmentName, s.Key, s.Size), Pid: s.ID}
}

// Segment reports whether s is the space of a segment, and returns the segment.
func (s Space) Segment() (of Segment, ok bool) {
	of.ID = s.Pid
	_, err := fmt.Sscanf(s.Container, segmentName, &of.Key, &of.Size)
	return of, err == nil
}
