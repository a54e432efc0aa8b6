package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// withStore is a good history in which the task that ran has left a file, and is stored.
func withStore() *History {
	h := good()
	k := h.Tasks["k1"]
	k.File = []byte("file")
	h.Tasks["k1"] = k
	h.Store = &Store{Copied: make(map[string]bool), Reads: append(slices.Clone(h.Fetches),
		Fetch{Task: "t1", Key: "k1", Node: "c1", Stream: Files, Size: 4, Got: Digest(k.File)})}
	everywhere(h, 0, func(r *Record) { r.Stored = Stored })
	return h
}

// addStored adds n copies of the task that ran, each of which was stored at once.
func addStored(h *History, n int) {
	for i := range n {
		t := h.Finals["c1"][0]
		t.ID, t.Stored = fmt.Sprint("more", i), Stored
		h.Finals["c1"] = append(h.Finals["c1"], t)
	}
}

func TestThePromisesOfAStoreCanBeBroken(t *testing.T) {
	// The last attempt of t1 is on p2, from 16 s to 18 s.
	outage := func(h *History) { with(h, Fault{Target: StoreTarget}, 15, 30) }
	wipe := func(h *History) { with(h, Fault{Target: "p2", Wipes: true}, 36, 37) }
	says := func(h *History, stored string) { everywhere(h, 0, func(r *Record) { r.Stored = stored }) }
	read := func(h *History, i int, content, err string) {
		f := &h.Store.Reads[i]
		f.Size, f.Got, f.Err = len(content), Digest([]byte(content)), err
	}
	lost := func(h *History) { outage(h); says(h, NotStored); read(h, 0, "", "output_lost") }
	for _, tt := range []struct {
		name, want string
		others     int
		change     func(h *History)
	}{
		{"all is stored", "", 0, wipe},
		{"stored output is gone", "S20", 0, func(h *History) { wipe(h); read(h, 0, "", "output_lost") }},
		{"a damaged spool excuses nothing", "S20", 0, func(h *History) {
			with(h, Fault{Target: "p2", Spoils: "t1"}, 36, 37)
			read(h, 0, "", "output_lost")
		}},
		{"output is gone without a word", "S20", 0, func(h *History) { says(h, ""); read(h, 0, "", "output_lost") }},
		{"stored output is short", "S20", 0, func(h *History) { read(h, 0, "ab", "") }},
		{"a stored file is wrong", "S20", 0, func(h *History) { read(h, 2, "fill", "") }},
		{"the promise is taken back", "S20", 1, func(h *History) { lost(h); wipe(h); h.Ops[8].Seen.Stored = Stored }},
		{"copied after an outage", "", 1, func(h *History) { outage(h); h.Store.Copied["t1"] = true }},
		{"lost with its agent during an outage", "", 1, func(h *History) { lost(h); wipe(h) }},
		{"never copied", "L8", 1, lost},
		{"never copied from a new disk", "L8", 1, func(h *History) { lost(h); with(h, Fault{Target: "p2", Wipes: true}, 1, 2) }},
		{"late without a fault", "L9", 1, func(h *History) { h.Store.Copied["t1"] = true }},
		{"late long before an outage", "L9", 1, func(h *History) {
			with(h, Fault{Target: StoreTarget}, 36, 37)
			h.Ops[8].Seen.Stored = NotStored
		}},
		{"one of many is late", "", overloaded, func(h *History) { h.Store.Copied["t1"] = true }},
		{"late on an agent that cannot upload", "", 0, func(h *History) { h.Store.Copied["t1"], h.Store.Unable = true, "p2" }},
		{"most are late", "L9", 0, func(h *History) { outage(h); h.Store.Copied["t1"] = true }},
	} {
		h, r := withStore(), new(report)
		tt.change(h)
		addStored(h, tt.others)
		r.stored(h, Floor{})
		var got []string
		for _, v := range r.all {
			got = append(got, v.Rule)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %v, want %q", tt.name, r.all, tt.want)
		}
	}
}

func TestAStoreMustHaveBeenUsedAndMissed(t *testing.T) {
	for floor, want := range map[Floor]int{{Stored: 1}: 0, {Stored: 2}: 1, {Copied: 1}: 1} {
		if got := All(withStore(), floor); len(got) != want {
			t.Errorf("%+v: got %v, want %d violations", floor, got, want)
		}
	}
}
