package unpack

import (
	"fmt"
	"testing"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile/sparse"
)

func TestTheFilesThatWouldGrowTheMostAreListed(t *testing.T) {
	var s scatteredFiles
	s.note("/dense", 5<<20, sparse.Whole(5<<20))
	s.note("/only-a-hole", 1<<30, nil)
	s.note("/mostly-data", 1<<30, sparse.Whole(900<<10))
	if len(s.files) > 0 {
		t.Errorf("got %v, want no files", s.files)
	}
	for i := range 1000 {
		s.note(fmt.Sprint("/one-block-", i), 1<<30, sparse.Whole(4096))
	}
	s.note("/two-blocks", 1<<30, sparse.Map{{Offset: 0, Length: 4096}, {Offset: 8 << 20, Length: 4096}})
	if len(s.files) < 100 || s.files[0].entry != "two-blocks\x00" || s.bytes > overlaymount.MaxScatteredMark {
		t.Errorf("got %v", s.files)
	}
}
