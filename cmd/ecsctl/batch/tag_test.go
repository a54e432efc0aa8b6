package batch

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestItemsAreNamedInTagsAndInJSON(t *testing.T) {
	defer func(before int64) { mostCollected = before }(mostCollected)
	mostCollected = 5
	large, named := exited(1, 0, "be", ""), exited(2, 0, "c\n\n", "e")
	large.Stdout.Bytes, large.Stdout.Kept = 9, 9
	named.Name, named.Cells, named.RetriedIn = "ä\tb\n\x1b", map[string]string{"zip": "007"}, otherID
	s := newService(t, 4, exited(3, 0, "", ""), named, large, exited(0, 0, "a", ""))
	s.kept[taskOf(1)] = "begun\nend"
	const tag = `ä\tb\n\x1b` + "\t"
	stdout, stderr, _ := s.run("", "results", "--tag", id)
	if want := "arg0\ta\narg1\tbegun\narg1\tend\n" + tag + "c\n" + tag + "\n"; stdout != want || stderr != tag+"e\n" {
		t.Errorf("got %q and %q, want %q", stdout, stderr, want)
	}
	stdout, _, _ = s.run("", "results", "--json", id)
	mentions(t, stdout, `"name":"ä\tb\n\u001b","cells":{"zip":"007"},"retried_in":"`+otherID)
}

func TestTagsDoNotDependOnHowAStreamIsCut(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		stream := make([]byte, random.IntN(20))
		for i := range stream {
			stream[i] = "ab\n"[random.IntN(3)]
		}
		var got, want strings.Builder
		for line := range strings.Lines(string(stream)) {
			want.WriteString("tag\t" + strings.TrimSuffix(line, "\n") + "\n")
		}
		w, rest := &tagger{to: &got, tag: []byte("tag\t")}, stream
		for range random.IntN(5) {
			n, _ := w.Write(rest[:random.IntN(len(rest)+1)])
			rest = rest[n:]
		}
		if err := w.finish(rest); err != nil || got.String() != want.String() {
			t.Fatalf("%q: got %q, %v", stream, got.String(), err)
		}
	}
}
