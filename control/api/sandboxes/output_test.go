package sandboxes_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"ecs/internal/sandbox"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// writes records each call of Write.
type writes []string

func (w *writes) Write(p []byte) (int, error) {
	*w = append(*w, string(p))
	return len(p), nil
}

func TestOutputOfACommandHasWholeCharacters(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	box := w.GoClient().Sandbox(string(id))
	sends := func(status sandbox.Status, ranges ...[2]int64) {
		w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
			c.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
			for _, r := range ranges {
				c.SendOutput(0, r[0], []byte("一二三四五六七八")[r[0]:r[1]])
			}
			return c.SendReply(sandbox.Reply{Status: &status}) == nil
		})
	}
	sends(apitest.RunningCommand, [2]int64{1, 11})
	want := api.ExecOutput{Encoding: api.EncodingUTF8, Data: "二三", Bytes: 11, Offset: 3, Truncated: true}
	if e, err := box.Command(t.Context(), "c"); err != nil || e.Stdout != want {
		t.Errorf("a running command: got %+v, %v", e, err)
	}

	sends(apitest.EndedCommand, [2]int64{0, 4}, [2]int64{4, 5}, [2]int64{5, 10}, [2]int64{13, 22})
	var got writes
	_, err := box.Follow(t.Context(), "c", &got, nil)
	if !slices.Equal(got, writes{"一", "二三", "六七", "八"[:1]}) || !strings.Contains(fmt.Sprint(err), "missing") {
		t.Errorf("followed output with a gap: got %q, %v", got, err)
	}
}
