package upload

import (
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"testing"

	"ecs/internal/objectstore"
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
