package upload

import (
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"testing"

	"ecs/internal/objectstore"
	"ecs/internal/task"
)

func FuzzParseProgress(f *testing.F) {
	state, err := sha256.New().(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		f.Fatal(err)
	}
	for _, p := range []progress{{"stdout-a", 5, state}, {"../a", 5, state}, {"stdout-a", -1, state}, {"stdout-a", 5, state[1:]}} {
		mark, _ := json.Marshal(p)
		f.Add(mark)
	}
	f.Fuzz(func(t *testing.T, mark []byte) {
		p := parseProgress(mark)
		if p.sum() == nil || p.Bytes < 0 || p.Bytes > 0 && !objectstore.ValidName(p.Name) {
			t.Errorf("got the unusable progress %+v", p)
		}
	})
}

func TestAStreamIsTruncatedOnlyIfTheStoreLacksBytes(t *testing.T) {
	for _, tt := range []struct {
		stored    int64
		truncated bool
		tail      string
	}{
		{stored: 50, truncated: true, tail: "6789"},
		{stored: 98, truncated: true, tail: "89"},
		{stored: 100},
	} {
		got := task.Stream{Bytes: 100, Kept: 10, Truncated: true, Tail: []byte("6789")} // as the spool describes it
		s := stream{stored: progress{Name: "stdout-a", Bytes: tt.stored}}
		s.describe(&got)
		if got.Kept != tt.stored || got.Truncated != tt.truncated || string(got.Tail) != tt.tail {
			t.Errorf("got %d kept bytes, truncated %v and the tail %q, want %+v", got.Kept, got.Truncated, got.Tail, tt)
		}
	}
}
