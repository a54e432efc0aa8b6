package mountinfo

import "testing"

const mounts = `1 0 0:1 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/up\054per/diff
no mount
2 1 8:0 / /with\040space ro master:1 - ext4 /dev/vda rw
`

func TestMountsAreParsed(t *testing.T) {
	all := Parse(mounts)
	if len(all) != 2 {
		t.Fatalf("got %d mounts, want 2", len(all))
	}
	if got := all[0].Option("upperdir"); got != "/up,per/diff" {
		t.Errorf("got %q, want /up,per/diff", got)
	}
	if m := all[1]; m.Point != "/with space" || m.Writable || m.Source != "/dev/vda" {
		t.Errorf("got %+v, want a read-only mount at \"/with space\"", m)
	}
}

func FuzzParseMounts(f *testing.F) {
	f.Add(mounts)
	f.Add("1 2 3 4 \\04 r - a b c=\\")
	f.Fuzz(func(t *testing.T, text string) {
		for _, m := range Parse(text) {
			if len(m.Point)+len(m.Option("upperdir")) > len(text) {
				t.Errorf("got more than the text has: %+v", m)
			}
		}
	})
}
