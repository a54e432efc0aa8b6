package backups

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestABudgetLimitsReadsOfAnySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, size := range []int64{10 << 20, 8 << 30} {
			b := budget{bytesPerSecond: leadersReadRate}
			var read int64
			for range 3600 {
				if b.allow(size) {
					read += size
				}
				time.Sleep(time.Second)
			}
			const hourly = 3600 * leadersReadRate
			if read < hourly || read > hourly+burstReadBytes+size {
				t.Errorf("reads of %d bytes come to %d in an hour, want about %d", size, read, int64(hourly))
			}
		}
	})
}
