// Package chans has the two operations on signalling channels that never block.
package chans

// Notify wakes the receiver of a channel with a buffer of one, unless a signal is pending already.
func Notify(slot chan<- struct{}) {
	select {
	case slot <- struct{}{}:
	default:
	}
}

// IsClosed reports whether a channel on which nothing is ever sent has been closed.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
