package verify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// sandboxChecks check the operations on the commands, files and ports of a running task.
type sandboxChecks struct {
	caller
	mark string
	task string // the id of the task that run has started; its deadline ends it if end does not
	tar  string // that pack has fetched
}

// checkedDirectory is in /dev/shm, where every user of every image may write.
const (
	checkedDirectory = "/dev/shm/verify"
	checkedFile      = checkedDirectory + "/hi"
	checkedCopy      = checkedDirectory + "/copy/hi"
)

// call makes a request whose path is below the task's.
func (s *sandboxChecks) call(ctx context.Context, status int, into any, method, rest, body string) (answer, error) {
	return s.want(ctx, status, into, method, "/v2/tasks/"+s.task+rest, body)
}

// step returns a check that is skipped if no task runs.
func (s *sandboxChecks) step(check func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if s.task == "" {
			return fmt.Errorf("%w: no task takes commands", ErrSkipped)
		}
		return check(ctx)
	}
}

func (s *sandboxChecks) run(ctx context.Context) error {
	var task api.Task
	body := fmt.Sprintf(`{"image":%q,"idle":true,"on_deadline":"end","timeouts":{"total":"5m"},"labels":{"verify":%q},"retention":"10m"}`, s.Image, s.mark)
	if a, err := s.want(ctx, http.StatusAccepted, &task, http.MethodPost, "/v2/tasks", body); err != nil {
		var refused api.Problem
		_ = json.Unmarshal(a.body, &refused) // any other answer is reported as it is
		switch {
		case slices.ContainsFunc(refused.Errors, func(f api.Fault) bool { return f.Pointer == "/idle" }):
			return errEarlierRelease
		case refused.Code == api.CodeUpgrade, refused.Code == api.CodeUnschedulable, refused.Code == api.CodeForbidden:
			return fmt.Errorf("%w: %s", ErrSkipped, refused.Detail)
		}
		return err
	}
	for { // each call waits some time for the task's start
		var got api.Exec
		a, err := s.want(ctx, http.StatusOK, &got, http.MethodPost, "/v2/tasks/"+task.ID+"/exec?wait=60s", `{"name":"first","command":["sh","-c","echo hi; exit 3"]}`)
		if err != nil && strings.Contains(string(a.body), string(api.CodeNotReady)) {
			continue
		}
		if err == nil && (got.ExitCode == nil || *got.ExitCode != 3 || got.Stdout.Data != "hi\n") {
			err = fmt.Errorf("got %s, want the exit code 3 with hi", short(a.body))
		}
		if err != nil {
			_, _ = s.ask(ctx, http.MethodPost, "/v2/tasks/"+task.ID+"/cancel?grace=0s", "")
			return err
		}
		s.task = task.ID
		return nil
	}
}

// has makes a request that has to succeed with an answer that contains a text.
func (s *sandboxChecks) has(ctx context.Context, text, method, rest, body string) error {
	a, err := s.call(ctx, http.StatusOK, nil, method, rest, body)
	if err == nil && !strings.Contains(string(a.body), text) {
		return fmt.Errorf("got %s, want %s in it", short(a.body), text)
	}
	return err
}

// gets makes a request whose answer has to have a status.
func (s *sandboxChecks) gets(ctx context.Context, status int, method, rest, body string) error {
	_, err := s.call(ctx, status, nil, method, rest, body)
	return err
}

func (s *sandboxChecks) list(ctx context.Context) error {
	const reader = `{"name":"reader","command":["sh","-c","read line; echo got-$line"],"open_stdin":true,"tty":true}`
	if err := s.gets(ctx, http.StatusAccepted, http.MethodPost, "/exec", reader); err != nil {
		return err
	}
	return s.has(ctx, `"name":"reader"`, http.MethodGet, "/exec", "")
}

func (s *sandboxChecks) resize(ctx context.Context) error {
	return s.gets(ctx, http.StatusNoContent, http.MethodPost, "/exec/reader/resize", `{"rows":40,"cols":132}`)
}

func (s *sandboxChecks) input(ctx context.Context) error {
	return s.has(ctx, `"taken":6`, http.MethodPost, "/exec/reader/input?offset=0", "typed\n")
}

func (s *sandboxChecks) follow(ctx context.Context) error {
	a, err := s.call(ctx, http.StatusOK, nil, http.MethodGet, "/exec/reader/output", "")
	if err != nil {
		return err
	}
	var said string
	var last api.ExecEvent
	for line := range strings.Lines(string(a.body)) {
		last = api.ExecEvent{}
		if err := json.Unmarshal([]byte(line), &last); err != nil {
			return err
		}
		said += last.Data
	}
	if !strings.Contains(said, "got-typed") || last.Exit == nil {
		return fmt.Errorf("got %s, want what was typed and the exit", short(a.body))
	}
	return nil
}

func (s *sandboxChecks) signal(ctx context.Context) error {
	if err := s.gets(ctx, http.StatusAccepted, http.MethodPost, "/exec", `{"name":"sleeper","command":["sleep","60"]}`); err != nil {
		return err
	}
	return s.gets(ctx, http.StatusNoContent, http.MethodPost, "/exec/sleeper/signal", `{"signal":"KILL"}`)
}

func (s *sandboxChecks) wait(ctx context.Context) error {
	return s.has(ctx, `"signal":"SIGKILL"`, http.MethodGet, "/exec/sleeper?wait=30s", "")
}

func (s *sandboxChecks) processes(ctx context.Context) error {
	if err := s.gets(ctx, http.StatusOK, http.MethodPost, "/exec?wait=30s", `{"command":["sh","-c","sleep 60 >/dev/null 2>&1 &"]}`); err != nil {
		return err
	}
	var got api.ProcessList
	err := skipEarlierRelease(s.call(ctx, http.StatusOK, &got, http.MethodGet, "/processes", ""))
	if err == nil && len(got.Processes) == 0 {
		return errors.New("the list is empty")
	}
	return err
}

func (s *sandboxChecks) killAll(ctx context.Context) error {
	return skipEarlierRelease(s.call(ctx, http.StatusNoContent, nil, http.MethodPost, "/processes/-1/signal", `{"signal":"KILL"}`))
}

// skipEarlierRelease skips a check if the control node or the container does not know its call.
func skipEarlierRelease(a answer, err error) error {
	switch {
	case err != nil && strings.Contains(string(a.body), "no such path"):
		return errEarlierRelease
	case err != nil && strings.Contains(string(a.body), "earlier release"):
		return fmt.Errorf("%w: the agent has an earlier release", ErrSkipped)
	}
	return err
}

func (s *sandboxChecks) write(ctx context.Context) error {
	return s.has(ctx, `"size":5`, http.MethodPut, "/file?path="+checkedFile, "hello")
}

func (s *sandboxChecks) stat(ctx context.Context) error {
	return s.has(ctx, `"type":"file"`, http.MethodGet, "/stat?path="+checkedFile, "")
}

func (s *sandboxChecks) directory(ctx context.Context) error {
	return s.has(ctx, checkedFile, http.MethodGet, "/directory?path="+checkedDirectory, "")
}

func (s *sandboxChecks) pack(ctx context.Context) error {
	a, err := s.call(ctx, http.StatusOK, nil, http.MethodGet, "/archive?path="+checkedFile, "")
	if s.tar = string(a.body); err == nil && !strings.Contains(s.tar, "hello") {
		return errors.New("the tar lacks the file's content")
	}
	return err
}

func (s *sandboxChecks) unpack(ctx context.Context) error {
	return s.gets(ctx, http.StatusNoContent, http.MethodPut, "/archive?path="+checkedDirectory+"/copy", s.tar)
}

func (s *sandboxChecks) read(ctx context.Context) error {
	return s.has(ctx, "hello", http.MethodGet, "/file?path="+checkedCopy, "")
}

func (s *sandboxChecks) remove(ctx context.Context) error {
	if err := s.gets(ctx, http.StatusNoContent, http.MethodDelete, "/file?path="+checkedCopy, ""); err != nil {
		return err
	}
	return s.gets(ctx, http.StatusNotFound, http.MethodGet, "/stat?path="+checkedCopy, "")
}

// port only checks a refusal, because the image need not have a program that can listen.
func (s *sandboxChecks) port(ctx context.Context) error {
	client, err := api.New([]string{s.Endpoint}, s.Key, s.Secret, api.WithTransport(s.HTTP.Transport))
	if err != nil {
		return err
	}
	defer client.Close()
	port, err := attach.Dial(ctx, client, s.task, 8000)
	if err == nil {
		return errors.Join(errors.New("got a connection, although nothing listens"), port.Close())
	}
	if errors.Is(err, &api.Problem{Code: api.CodePortClosed}) {
		return nil
	}
	return err
}

func (s *sandboxChecks) end(ctx context.Context) error {
	if err := s.gets(ctx, http.StatusOK, http.MethodPost, "/cancel?grace=0s&wait=30s", ""); err != nil {
		return err
	}
	return s.gets(ctx, http.StatusConflict, http.MethodPost, "/exec", `{"command":["echo"]}`)
}
