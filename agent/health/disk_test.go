package health

import (
	"strings"
	"testing"
)

func TestANodeWithAFullDiskTakesNoTasks(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, tt := range []struct {
		name   string
		disk   Disk
		before bool
		want   string
	}{
		{"enough", Disk{"/d", 20 * gib, 100 * gib}, false, ""},
		{"a large disk", Disk{"/d", 900 * mib, 100 * gib}, false, "the disk with /d is nearly full: 900MiB are free, and tasks need 1GiB"},
		{"a small disk needs less", Disk{"/d", 600 * mib, 10 * gib}, false, ""},
		{"a small disk", Disk{"/d", 500 * mib, 10 * gib}, false, "500MiB are free, and tasks need 512MiB"},
		{"not yet enough again", Disk{"/d", 1100 * mib, 100 * gib}, true, "nearly full"},
		{"enough again", Disk{"/d", 1600 * mib, 100 * gib}, true, ""},
	} {
		got := shortOfDisk([]Disk{{"/other", 50 * gib, 60 * gib}, tt.disk}, tt.before)
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	if got := disksOf("", "/", "/", "/no/such/directory"); len(got) != 1 || got[0].Size <= 0 {
		t.Errorf("got %+v, want the root's disk once", got)
	}
}
