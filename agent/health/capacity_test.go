package health

import (
	"strings"
	"testing"

	"ecs/internal/task"
)

func TestMemTotal(t *testing.T) {
	for _, tc := range []struct {
		text string
		want int64
	}{
		{"MemTotal:       24736140 kB\nMemFree: 1 kB\n", 24736140 << 10},
		{"MemFree: 1 kB\nMemTotal: 1024 kB", 1 << 20},
		{"", 0},
		{"MemTotal: 0 kB", 0},
		{"MemTotal: -5 kB", 0},
		{"MemTotal: many kB", 0},
		{"MemTotal: 99999999999999999999 kB", 0},
		{"MemTotal: 5 MB", 0},
	} {
		got, err := memInfo(strings.NewReader(tc.text), "MemTotal")
		if got != tc.want || (err == nil) != (tc.want > 0) {
			t.Errorf("%q: got %d, %v, want %d", tc.text, got, err, tc.want)
		}
	}
}

func FuzzMemTotal(f *testing.F) {
	f.Add("MemTotal:       24736140 kB\n")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := memInfo(strings.NewReader(text), "MemTotal"); (err == nil) != (got > 0) {
			t.Errorf("got %d, %v, want either", got, err)
		}
	})
}

func TestCapacityIsWhatIsNotReserved(t *testing.T) {
	all, err := MeasureCapacity(task.Capacity{})
	if err != nil || all.MilliCPU < 1000 || all.Memory < task.MinMemory {
		t.Fatalf("got %+v, %v, want this machine's capacity", all, err)
	}
	less, err := MeasureCapacity(task.Capacity{MilliCPU: 500, Memory: 64 << 20})
	if err != nil || all.MilliCPU-less.MilliCPU != 500 || all.Memory-less.Memory != 64<<20 {
		t.Errorf("got %+v of %+v, %v, want it reduced by the reserve", less, all, err)
	}
	for _, reserve := range []task.Capacity{{MilliCPU: all.MilliCPU}, {Memory: all.Memory}} {
		if got, err := MeasureCapacity(reserve); err == nil {
			t.Errorf("got %+v with %+v reserved, want an error", got, reserve)
		}
	}
}
