package tasks

import (
	"net/http"
	"testing"

	"ecs/control/codec"
	"ecs/internal/task"
	"ecs/proto/api"
)

// The end of a truncated stream is in the answer, and the gap before it in a header.
func TestTheEndOfATruncatedStreamIsKept(t *testing.T) {
	st := task.Stream{Head: []byte("begin"), Kept: 5, Bytes: 100, Truncated: true, Tail: []byte("\xa9 end")}
	header := make(http.Header)
	describe(header, api.Stdout, &st)
	if got := header.Get(api.HeaderGap); got != "5-94" {
		t.Errorf("got the gap %q, want 5-94", got)
	}
	v := api.Task{Stdout: &api.Stream{}}
	codec.AddTails(&v, &task.Task{Result: &task.Result{Stdout: st}})
	if got := v.Stdout; got.Tail != " end" || got.TailOffset != 96 || got.TailEncoding != api.EncodingUTF8 {
		t.Errorf("got %+v, want the end without half a character", got)
	}
	whole := make(http.Header)
	describe(whole, api.Stdout, &task.Stream{Kept: 5, Bytes: 5})
	if got := whole.Get(api.HeaderGap); got != "" {
		t.Errorf("got the gap %q in a whole stream", got)
	}
}
