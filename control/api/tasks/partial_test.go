package tasks_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const keepsTenBytes = `{"image":"busybox:1","max_output":10}`

var errTruncated = &api.Problem{Code: api.CodeOutputTruncated}

func TestTruncatedOutputIsServedOnlyToACallerThatAcceptsAPart(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(keepsTenBytes)
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, "0123456789abcdef", true)
	w.Finish(attemptID, apitest.Exited(0))
	path := "/v2/tasks/" + string(id) + "/output"
	etag := w.Do(http.MethodHead, path, "").Header.Get("ETag")
	const refused = "refused"
	for _, c := range []struct {
		query  string
		header []string
		want   string
	}{
		{"", nil, refused},
		{"?follow=true", nil, refused},
		{"?attempt=1", nil, refused},
		{"?offset=10", nil, refused},
		{"", []string{"Range", "bytes=0-"}, refused},
		{"", []string{"Range", "bytes=10-"}, refused},
		{"", []string{"Range", "bytes=-3"}, refused},
		{"", []string{"Range", "bytes=5-10"}, refused},
		{"", []string{"Range", "bytes=0-1,3-4"}, refused},
		{"", []string{"Range", "bytes=0-1", "If-Range", `"another"`}, refused},
		{"", []string{api.HeaderPartial, "false"}, refused},
		{"", []string{api.HeaderPartial, "true"}, "0123456789"},
		{"", []string{"Range", "bytes=5-9"}, "56789"},
		{"", []string{"Range", "bytes=8-", "If-Range", etag}, "89"}, // as the clients of release 1.5.0 ask
		{"?stream=stderr", nil, ""},
	} {
		a := w.Do(http.MethodGet, path+c.query, "", c.header...)
		got := string(a.Body)
		if a.Status == http.StatusConflict && strings.Contains(got, api.HeaderPartial) {
			got = refused
		}
		if got != c.want {
			t.Errorf("%q with %q: got %d %s, want %q", c.query, c.header, a.Status, a.Body, c.want)
		}
	}

	client := w.GoClient()
	finished, err := client.Get(t.Context(), string(id))
	if err != nil {
		t.Fatal(err)
	}
	for _, partial := range []bool{false, true} {
		var got strings.Builder
		err := client.Download(t.Context(), &got, finished, api.Stdout, api.DownloadOptions{Partial: partial})
		if got.String() != "0123456789" || errors.Is(err, errTruncated) == partial {
			t.Errorf("a download with Partial %t: got %q, %v", partial, &got, err)
		}
	}
}

func TestOutputThatIsTruncatedWhileItIsReadEndsWithAnError(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(keepsTenBytes)
	attemptID := w.Start(id)
	open := func(o api.OutputOptions) *api.OutputReader {
		r, err := w.GoClient().Output(t.Context(), string(id), api.Stdout, o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		return r
	}
	plain := follow(w, string(id))
	strict := []*api.OutputReader{open(api.OutputOptions{Follow: true})}
	lenient := []*api.OutputReader{open(api.OutputOptions{Follow: true, Partial: true})}
	w.Print(id, api.Stdout, "0123456789abcdef", false)
	strict = append(strict, open(api.OutputOptions{}))
	lenient = append(lenient, open(api.OutputOptions{Partial: true}))
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output?offset=10", ""), http.StatusConflict, api.CodeOutputTruncated)
	w.Finish(attemptID, apitest.Exited(0))

	if got, err := io.ReadAll(plain.Body); err == nil {
		t.Errorf("got %q and no error, want a broken transfer", got)
	}
	for i := range strict {
		if got, err := io.ReadAll(strict[i]); !errors.Is(err, errTruncated) {
			t.Errorf("reader %d: got %q, %v, want output_truncated", i, got, err)
		}
		if got, err := io.ReadAll(lenient[i]); string(got) != "0123456789" || err != nil || !lenient[i].Truncated() {
			t.Errorf("reader %d with Partial: got %q, %v, want the kept part, marked as truncated", i, got, err)
		}
	}
}
