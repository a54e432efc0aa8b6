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
)

// batchChecks check the operations on batches. The later ones use the batch that submit or retry has made.
type batchChecks struct {
	caller
	batch string
}

func (s *batchChecks) submit(ctx context.Context) error {
	body := fmt.Sprintf(`{"task":{"image":%q,"command":["sh","-c"],"retention":"10m"}}
{"args":["echo hi"]}
{"args":["exit 3"]}`, s.Image)
	var got api.Batch
	a, err := s.want(ctx, http.StatusAccepted, &got, http.MethodPost, "/v2/batches", body, "Content-Type", api.BatchType)
	var refused api.Problem
	switch {
	case a.status == http.StatusNotFound:
		return errEarlierRelease
	case json.Unmarshal(a.body, &refused) == nil && refused.Code == api.CodeUpgrade:
		return fmt.Errorf("%w: the cluster accepts batches once its upgrade is finalized", ErrSkipped)
	}
	s.batch = got.ID
	return err
}

// call makes a request about the batch, unless there is none.
func (s *batchChecks) call(ctx context.Context, status int, into any, method, rest string) error {
	if s.batch == "" {
		return fmt.Errorf("%w: no batch was accepted", ErrSkipped)
	}
	_, err := s.want(ctx, status, into, method, "/v2/batches/"+s.batch+rest, "")
	return err
}

func (s *batchChecks) get(ctx context.Context) error {
	var got api.Batch
	err := s.call(ctx, http.StatusOK, &got, http.MethodGet, "?wait=60s")
	if want := (api.BatchCounts{Items: 2, Succeeded: 1, Failed: 1}); err == nil && got.Counts != want {
		return fmt.Errorf("got the counts %+v, want %+v", got.Counts, want)
	}
	return err
}

func (s *batchChecks) results(ctx context.Context) error {
	var got api.BatchResults
	err := s.call(ctx, http.StatusOK, &got, http.MethodGet, "/results")
	greeted := func(r api.BatchResult) bool { return r.Index == 0 && r.Stdout != nil && r.Stdout.Data == "hi\n" }
	if err == nil && (len(got.Results) != 2 || !slices.ContainsFunc(got.Results, greeted)) {
		return fmt.Errorf("got %d results, want two, and hi from the first item", len(got.Results))
	}
	return err
}

func (s *batchChecks) list(ctx context.Context) error {
	var got api.BatchList
	a, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/batches", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	if err == nil && got.Batches == nil {
		return errors.New("got no list of batches")
	}
	if err == nil && s.batch != "" && !slices.ContainsFunc(got.Batches, func(b api.Batch) bool { return b.ID == s.batch }) {
		return fmt.Errorf("batch %s is not among the newest", s.batch)
	}
	return err
}

func (s *batchChecks) retry(ctx context.Context) error {
	var got api.Batch
	if err := s.call(ctx, http.StatusAccepted, &got, http.MethodPost, "/retry"); err != nil {
		return err
	}
	if got.RetryOf != s.batch || got.Counts.Items != 1 {
		return fmt.Errorf("got %d items of batch %q, want one of %s", got.Counts.Items, got.RetryOf, s.batch)
	}
	s.batch = got.ID
	return nil
}

func (s *batchChecks) cancel(ctx context.Context) error {
	var got api.Batch
	err := s.call(ctx, http.StatusOK, &got, http.MethodPost, "/cancel")
	if err == nil && !got.Cancelled && !got.Finished() {
		return fmt.Errorf("batch %s is still running", got.ID)
	}
	return err
}

func (s *batchChecks) update(ctx context.Context) error {
	if s.batch == "" {
		return fmt.Errorf("%w: no batch was accepted", ErrSkipped)
	}
	path := "/v2/batches/" + s.batch + "/update"
	return s.wantIfOffered(ctx, http.StatusConflict, nil, http.MethodPost, path, `{"paused":true}`)
}

func (s *batchChecks) remove(ctx context.Context) error {
	if err := s.call(ctx, http.StatusOK, nil, http.MethodGet, "?wait=60s"); err != nil {
		return err
	}
	a, err := s.want(ctx, http.StatusNoContent, nil, http.MethodDelete, "/v2/batches/"+s.batch, "")
	if a.status == http.StatusMethodNotAllowed {
		return errEarlierRelease
	} else if err != nil {
		return err
	}
	return s.call(ctx, http.StatusNotFound, nil, http.MethodGet, "")
}

// sendFiles sends a script to a new batch that runs it.
func (s *batchChecks) sendFiles(ctx context.Context) error {
	tarball, err := scriptTar()
	if err == nil {
		err = s.submitAwaiting(ctx, `{"task":{"image":%q,"command":["sh"],"await_files":true,"retention":"10m"}}`, "/task/await_files")
	}
	if err != nil {
		return err
	}
	return s.runScript(ctx, "/files", tarball, "application/x-tar")
}

func (s *batchChecks) sendItemFiles(ctx context.Context) error {
	tarball, err := scriptTar()
	if err == nil {
		err = s.submitAwaiting(ctx, `{"task":{"image":%q,"command":["sh"],"retention":"10m"},"item_files":true}`, "/item_files")
	}
	if err != nil {
		return err
	}
	form := "--part\r\nContent-Disposition: form-data; name=tar\r\n\r\n" + tarball + "\r\n--part--\r\n"
	return s.runScript(ctx, "/item-files?first=0", form, "multipart/form-data; boundary=part")
}

// submitAwaiting submits a batch whose item waits for the files of scriptTar. head is its first line, with a verb for
// the image, and pointer is the member that needs an object store.
func (s *batchChecks) submitAwaiting(ctx context.Context, head, pointer string) error {
	if s.batch == "" {
		return fmt.Errorf("%w: no batch was accepted", ErrSkipped)
	}
	body := fmt.Sprintf(head, s.Image) + "\n" + `{"args":["/tmp/dir/script"]}`
	var got api.Batch
	a, err := s.want(ctx, http.StatusAccepted, &got, http.MethodPost, "/v2/batches", body, "Content-Type", api.BatchType)
	var refused api.Problem
	if json.Unmarshal(a.body, &refused) == nil && len(refused.Errors) == 1 && refused.Errors[0].Pointer == pointer {
		if !strings.Contains(refused.Errors[0].Detail, "object store") {
			return errEarlierRelease
		}
		return fmt.Errorf("%w: the cluster has no object store", ErrSkipped)
	} else if refused.Code == api.CodeUpgrade {
		return fmt.Errorf("%w: the upgrade of the cluster is not finished", ErrSkipped)
	} else if err != nil {
		return err
	}
	s.batch = got.ID
	return nil
}

// runScript sends the files to a path below the batch, and waits for its item.
func (s *batchChecks) runScript(ctx context.Context, path, body, mediaType string) (err error) {
	var got api.Batch
	if _, err := s.want(ctx, http.StatusOK, nil, http.MethodPut, "/v2/batches/"+s.batch+path, body, "Content-Type", mediaType); err != nil {
		return err
	}
	if err = s.call(ctx, http.StatusOK, &got, http.MethodGet, "?wait=60s"); err == nil && got.Counts.Succeeded != 1 {
		return fmt.Errorf("got the counts %+v, want one item that has run the script", got.Counts)
	}
	return err
}
