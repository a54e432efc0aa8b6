package sandboxes_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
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
	if _, err := want.Whole(); !errors.Is(err, &api.Problem{Code: api.CodeOutputTruncated}) {
		t.Errorf("got %v for the whole of a stream that has only its end", err)
	}
}

func TestOutputOfACommandBreaksOffAfterAGap(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
		c.SendOutput(0, 5, []byte("o"))
		c.SendOutput(1, 0, []byte("e"))
		return c.SendReply(sandbox.Reply{Status: &apitest.EndedCommand}) == nil
	})
	for _, c := range []struct {
		query, partial string
		breaks         bool
	}{{"", "", true}, {"", "true", false}, {"?stdout=5", "", false}} {
		r, _ := http.NewRequest(http.MethodGet, w.URL+"/v2/tasks/"+string(id)+"/exec/c/output"+c.query, nil)
		r.SetBasicAuth(apitest.Alice, "a-secret")
		r.Header.Set(api.HeaderPartial, c.partial)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if (err != nil) != c.breaks || !strings.Contains(string(body), `"exit"`) {
			t.Errorf("%+v: got %s, %v", c, body, err)
		}
	}
}
