package dashboard_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestABatchIsDownloadedInOrderOrNotAtAll(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", strings.Replace(apitest.BatchOf(4), `"task":{`, `"name":"prices","task":{"max_output":"4MiB",`, 1)))
	page := strings.Repeat("x ", 3<<19) // three of these are more than a download holds back
	end := func(b api.Batch, index, code int, stdout string) {
		attempt := w.Agent.Start(w.Item(b, index).ID)
		w.Print(attempt.Task, api.Stdout, stdout, true)
		w.Finish(attempt, apitest.Exited(code))
	}
	browser, file := w.SignedIn("alice"), "/ui/batches/prices/results.csv"
	w.Shows(browser.Get(file), http.StatusConflict, "still running")
	for i := 3; i > 0; i-- {
		end(b, i, 0, page)
	}
	end(b, 0, 1, "failed")
	retry := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", ""))
	w.Shows(browser.Get(file), http.StatusConflict, "still running")
	end(retry, 0, 0, "=1\n")
	w.Shows(browser.Get("/ui/batches?name=prices"), http.StatusOK, "named prices", retry.ID)
	w.Shows(browser.Get("/ui/batches/prices"), http.StatusOK, b.ID+"/results.csv", retry.ID)
	w.Shows(w.SignedIn("bob").Get("/ui/batches/"+b.ID+"/results.csv"), http.StatusNotFound)

	last := w.Stream(w.Item(b, 3).ID, api.Stdout)
	download := func(lastFails error) (string, error) {
		w.Mu.Lock()
		last.Err = lastFails
		w.Mu.Unlock()
		body := browser.Download("/ui/batches/" + retry.ID + "/results.csv")
		got, err := io.ReadAll(body)
		return strings.ReplaceAll(string(got), fmt.Sprintf("%q", page), "PAGE"), err
	}
	const first = "input,outcome,exit_code,stdout\n0,exited,0,\"'=1\"\n1,exited,0,PAGE\n2,exited,0,PAGE\n"
	if got, err := download(nil); err != nil || got != first+"3,exited,0,PAGE\n" {
		t.Errorf("got %.200q, %v", got, err)
	}
	if got, err := download(&task.Error{Code: task.CodeOutputLost}); err != nil || got != first+"3,output_missing,0,\n" {
		t.Errorf("with lost output: got %.200q, %v", got, err)
	}
}

func TestADownloadThatBreaksOffDoesNotLookComplete(t *testing.T) {
	w := apitest.BatchWorld(t)
	item := `{"name":"` + strings.Repeat("x ", 50_000) + `"}` + "\n" // together more than the connection can buffer
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"parallel":1,`+apitest.BatchHead[1:]+strings.Repeat(item, 250)))
	w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "")
	w.Do(http.MethodGet, "/v2/batches/"+b.ID+"?wait=1m", "")
	body := w.SignedIn("alice").Download("/ui/batches/" + b.ID + "/results.csv")
	w.Do(http.MethodDelete, "/v2/batches/"+b.ID, "")
	if n, err := io.Copy(io.Discard, body); err == nil {
		t.Errorf("the download ended regularly after %d bytes", n)
	}
}

func TestADownloadHasTheOptionsOfEcsctl(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	attempt := w.Agent.Start(w.Item(b, 0).ID)
	w.Print(attempt.Task, api.Stdout, "@nasa", true)
	w.Print(attempt.Task, api.Stderr, strings.Repeat("\n", 20_000)+"refused\n", true)
	w.Finish(attempt, apitest.Exited(1))
	got := w.SignedIn("alice").Get("/ui/batches/" + b.ID + "/results.csv?exact-cells=on&reasons=on&bom=on").Body
	if want := "\ufeffinput,outcome,exit_code,stdout,reason\n0,exited,1,\"@nasa\",refused\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
