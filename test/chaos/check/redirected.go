package check

// Redirected is one call of ecsctl run whose stdout was not a terminal.
type Redirected struct {
	Key, Into string // Into names the kind of stdout
	Status    int
	// Attempts is the number of the task's last attempt, or 0 if there is no task.
	Attempts int
	// Got and Want are the digests of what stdout has received, and of what the last attempt wrote.
	Got, Want string
}

// CountRedirected returns, for each kind of stdout, how many calls have succeeded although their task was retried.
func CountRedirected(h *History) map[string]int {
	counts := make(map[string]int)
	for _, run := range h.Redirected {
		if run.Status == 0 && run.Attempts > 1 {
			counts[run.Into]++
		}
	}
	return counts
}

// redirected checks S29.
func (r *report) redirected(h *History, floor Floor) {
	for _, run := range h.Redirected {
		if run.Status == 0 && run.Got != run.Want {
			r.add("S29", "ecsctl run with the key %s exited with 0, but its %s has %s, and attempt %d wrote %s",
				run.Key, run.Into, run.Got, run.Attempts, run.Want)
		}
	}
	if kinds := len(CountRedirected(h)); kinds < floor.Redirected {
		r.add("floor", "ecsctl run has succeeded after a retry with %d kinds of stdout, want %d", kinds, floor.Redirected)
	}
}
