package backups

import (
	"sync"
	"time"
)

// burstReadBytes is how much a budget allows at once, not counting the last read, which may have any size.
const burstReadBytes = 256 << 20

// budget limits how many bytes of backups are read on average. Unlike a rate.Limiter, it admits a read that is larger
// than its burst, and then refuses further reads for longer. Its methods are safe for concurrent use.
type budget struct {
	bytesPerSecond float64

	mu     sync.Mutex
	paidAt time.Time // when the rate will have covered all reads so far
}

// allow reports whether a read may begin now, and counts the read if so.
func (b *budget) allow(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	debt := max(0, time.Until(b.paidAt))
	if debt > b.timeFor(burstReadBytes) {
		return false
	}
	b.paidAt = time.Now().Add(debt + b.timeFor(bytes))
	return true
}

func (b *budget) timeFor(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / b.bytesPerSecond * float64(time.Second))
}
