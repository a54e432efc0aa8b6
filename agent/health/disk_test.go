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
		{"enough", Disk{Dir: "/d", Free: 20 * gib, Size: 100 * gib}, false, ""},
		{"a large disk", Disk{Dir: "/d", Free: 900 * mib, Size: 100 * gib}, false, "the disk with /d is nearly full: 900MiB are free, and tasks need 1GiB"},
		{"a small disk needs less", Disk{Dir: "/d", Free: 600 * mib, Size: 10 * gib}, false, ""},
		{"a small disk", Disk{Dir: "/d", Free: 500 * mib, Size: 10 * gib}, false, "500MiB are free, and tasks need 512MiB"},
		{"not yet enough again", Disk{Dir: "/d", Free: 1100 * mib, Size: 100 * gib}, true, "nearly full"},
		{"enough again", Disk{Dir: "/d", Free: 1600 * mib, Size: 100 * gib}, true, ""},
	} {
		got := shortOfDisk([]Disk{{Dir: "/other", Free: 50 * gib, Size: 60 * gib}, tt.disk}, tt.before)
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	if got := Disks("", "/", "/", "/no/such/directory"); len(got) != 1 || got[0].Size <= 0 {
		t.Errorf("got %+v, want the root's disk once", got)
	}
}
