package check

// RegistryTarget is the target of the faults of the registry.
const RegistryTarget = "registry"

// pulls checks S26: no item of a batch fails because the registry or the object store throttles or fails.
func (r *report) pulls(h *History, floor Floor) {
	for _, b := range h.Pulls {
		if b.Err != "" {
			r.add("S26", "batch %s has no results: %s", b.ID, b.Err)
		}
		for _, got := range b.Results {
			want := Digest(b.Items[got.Index].Stdout)
			switch {
			case got.Outcome != exited || got.Exit != 0:
				r.add("S26", "item %s ended as %s with %d: %s", got.ID, got.Outcome, got.Exit, got.Reason)
			case got.Stdout != want && !got.Truncated: // A full disk may cost an item its output.
				r.add("S26", "item %s has the output %s, but its image has %s", got.ID, got.Stdout, want)
			}
		}
	}
	if len(h.Pulls) < floor.Pulls {
		r.add("floor", "%d batches began during a fault of their image's source, want %d", len(h.Pulls), floor.Pulls)
	}
}
