package docker

import (
	"slices"
	"strings"
	"testing"
)

// Messages of Engine 28 with the containerd image store, for a layer that makes no
// progress and for two that do.
func TestOnlyNewBytesAndStatesAreProgress(t *testing.T) {
	const (
		still = `{"status":"Downloading","progressDetail":{"current":10,"total":99},"id":"a"}`
		more  = `{"status":"Downloading","progressDetail":{"current":11,"total":99},"id":"a"}`
		other = `{"status":"Downloading","progressDetail":{"current":10,"total":99},"id":"b"}`
		done  = `{"status":"Download complete","progressDetail":{"hidecounts":true},"id":"a"}`
	)
	for _, tt := range []struct {
		lines []string
		want  int
	}{
		{[]string{still, still, still, still}, 1},
		{[]string{still, more, more}, 2},
		{[]string{still, other, still, other}, 2},
		{[]string{still, done, done}, 2},
	} {
		got := 0
		if err := follow(strings.NewReader(strings.Join(tt.lines, "\n")), func(_, _ int64) { got++ }); err != nil || got != tt.want {
			t.Errorf("%s: got progress %d times and %v, want %d", tt.lines, got, err, tt.want)
		}
	}
}

func TestProgressCountsTheSizeOfEachLayerOnce(t *testing.T) {
	const stream = `{"status":"Downloading","progressDetail":{"current":10,"total":100},"id":"a"}
		{"status":"Downloading","progressDetail":{"current":20,"total":100},"id":"a"}
		{"status":"Retrying in 1 second","id":"a"}
		{"status":"Downloading","progressDetail":{"current":5,"total":100},"id":"a"}
		{"status":"Downloading","progressDetail":{"current":7},"id":"of unknown size"}
		{"status":"Extracting","progressDetail":{"current":900,"units":"s"},"id":"a"}`
	var got []int64
	err := follow(strings.NewReader(stream), func(_, size int64) { got = append(got, size) })
	if want := []int64{100, 100, 100, 100, 107, 107}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
