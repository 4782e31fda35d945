package migrate

// maxReceived limits how many streams one incoming move receives at once.
const maxReceived = 32

// lock is a read-write lock: streams share it while they receive, and a step that changes the received data holds it
// exclusively. It is built from channels, so that a test in virtual time can see who is waiting.
type lock struct {
	turn  chan struct{} // held by the writer
	share chan struct{}
}

func newLock() lock {
	return lock{turn: make(chan struct{}, 1), share: make(chan struct{}, maxReceived)}
}

func (l lock) Lock() {
	l.turn <- struct{}{}
	for range cap(l.share) {
		l.share <- struct{}{}
	}
}

func (l lock) TryLock() bool {
	select {
	case l.turn <- struct{}{}:
	default:
		return false
	}
	for n := range cap(l.share) {
		select {
		case l.share <- struct{}{}:
		default:
			l.release(n)
			return false
		}
	}
	return true
}

func (l lock) Unlock() { l.release(cap(l.share)) }

func (l lock) release(shares int) {
	for range shares {
		<-l.share
	}
	<-l.turn
}

func (l lock) RLock()   { l.share <- struct{}{} }
func (l lock) RUnlock() { <-l.share }
