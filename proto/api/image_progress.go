package api

import "fmt"

// ImageProgress is how much of a task's image its node has received, in compressed bytes of the layers that it has to download.
type ImageProgress struct {
	DoneBytes  int64 `json:"done_bytes"`
	TotalBytes int64 `json:"total_bytes"` // 0 while it is unknown, for example while the download waits for its turn
}

// Percent returns a number from 0 to 100. It is 0 while the total is unknown.
func (p ImageProgress) Percent() int {
	if p.TotalBytes <= 0 {
		return 0
	}
	return int(max(0, min(100, 100*float64(p.DoneBytes)/float64(p.TotalBytes))))
}

// String describes the progress for people, such as "128.0 MiB of 512.0 MiB (25%)".
func (p ImageProgress) String() string {
	done := Size(p.DoneBytes).Rounded()
	switch {
	case p.TotalBytes <= 0 && p.DoneBytes <= 0:
		return "waiting for the download to begin"
	case p.TotalBytes <= 0:
		return done + " so far"
	case p.DoneBytes >= p.TotalBytes:
		return "unpacking " + done
	}
	return fmt.Sprintf("%s of %s (%d%%)", done, Size(p.TotalBytes).Rounded(), p.Percent())
}
