package wan

// macSize is that of a hardware address. A frame begins with two: to whom it goes, and from whom (IEEE 802.3, section 3.1.1).
const macSize = 6

// stations say at which site each hardware address was heard last, as in a bridge that learns (IEEE 802.1D, section 7.8).
type stations map[[macSize]byte]int

// everywhere is where a frame goes that is for all, or for a station that nobody has heard yet.
const everywhere = -2

// forward notes who has sent a frame, and returns the site that it is for, everywhere or nowhere.
func (s stations) forward(frame []byte, from int) int {
	if len(frame) < 2*macSize {
		return nowhere
	}
	s[[macSize]byte(frame[macSize:])] = from
	if to, heard := s[[macSize]byte(frame)]; heard {
		return to
	}
	return everywhere
}
