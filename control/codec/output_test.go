package codec

import (
	"testing"

	"ecs/internal/task"
)

// max_output can cut a stream inside a character. The rest stays text.
func TestTextThatWasCutInsideACharacterStaysText(t *testing.T) {
	text := []byte("one é")
	for name, c := range map[string]struct {
		stream task.Stream
		want   string
	}{
		"cut by max_output": {task.Stream{Head: text[:5], Kept: 5, Bytes: 2000}, "one "},
		"whole":             {task.Stream{Head: text, Kept: 6, Bytes: 6}, "one é"},
		"not text":          {task.Stream{Head: []byte("a\xffb\xc3"), Kept: 4, Bytes: 9}, "a\xffb\xc3"},
		"ended so":          {task.Stream{Head: text[:5], Kept: 5, Bytes: 5}, "one \xc3"},
	} {
		if got := Beginning(&c.stream, 1<<20); string(got) != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
