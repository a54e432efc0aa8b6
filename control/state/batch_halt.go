package state

// Halt says when a batch gives up. With the zero value, it never does.
type Halt struct {
	Failures int     // how many items must have failed
	Percent  float64 // the same as a share of all items
	Now      bool    // running items are cancelled too
}

// RefusePace returns an error if the batch has a rate or a rule for halting, and the log version does not.
func (b *Batch) RefusePace(logVersion uint32) error {
	if logVersion < LogVersionWholeBatches && (b.Rate != 0 || b.Halt != Halt{}) {
		return ErrLogVersionPending("a batch with rate or halt")
	}
	return nil
}
