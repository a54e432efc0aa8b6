package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/pack"
	"ecs/proto/api"
)

const (
	// laterMembers is the room in a request for what is added after its files.
	laterMembers = 1 << 10
	// maxFilesInRequest is how many files of a request an agent of an earlier version can take.
	maxFilesInRequest = 64
	// maxNamed is how many files a message names.
	maxNamed = 5
)

// findFiles looks up the files of --file.
func (f *runFlags) findFiles() (err error) {
	if f.found, err = pack.Find(f.files, f.followLinks); err != nil {
		return err
	}
	switch {
	case f.found.Bytes > api.MaxSentFiles:
		return fmt.Errorf("--file: the files have %s, but a task can get at most %s", cli.BytesText(f.found.Bytes), cli.BytesText(api.MaxSentFiles))
	case f.found.Len() > api.MaxSentEntries:
		return fmt.Errorf("--file: these are %d files and directories, but a task can get at most %d", f.found.Len(), api.MaxSentEntries)
	}
	return nil
}

// addFiles puts the tar of the files into a request that is complete otherwise. The cluster can
// then repeat an attempt without this command. If the tar does not fit, the task waits for it.
func (f *runFlags) addFiles(r *api.TaskRequest) (err error) {
	if f.found.Len() == 0 {
		return nil
	}
	if f.key != "" { // only a repeated key needs it, and it costs reading all files once more
		if r.FilesDigest, err = f.found.Digest(); err != nil {
			return fmt.Errorf("--file: %w", err)
		}
	}
	// An agent of an earlier version gets links and empty directories only from a tar that is sent to it.
	if f.found.Bytes > api.MaxBodyV2 || !f.found.IsPlain(maxFilesInRequest) {
		return f.awaitFiles(r)
	}
	tar, err := f.found.Compressed()
	if err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	r.FilesTar = new(api.NewContent(tar))
	if body, err := json.Marshal(r); err != nil || len(body) <= api.MaxBodyV2-laterMembers {
		return err
	}
	return f.awaitFiles(r)
}

// awaitFiles makes the task wait for its files, which this command then sends to each attempt.
func (f *runFlags) awaitFiles(r *api.TaskRequest) error {
	r.FilesTar, r.AwaitFiles, f.local = nil, true, f.found
	switch {
	case !f.detach:
	case f.retryProgram > 0:
		return errors.New("--retry-program can't be used with --detach if the files are sent after the request, because every attempt needs them again: " +
			"leave out one of both, or put the files into an image")
	case r.Retry.Infrastructure == nil:
		r.Retry.Infrastructure = new(int) // no one sends the files again
	}
	return nil
}

// submit sends the request. A cluster whose upgrade is not finished refuses a tar in the request, and
// gets it afterwards.
func (f *runFlags) submit(ctx context.Context, client *api.Client, r api.TaskRequest) (*api.Task, error) {
	o := api.SubmitOptions{Key: f.key, Attach: !f.detach}
	task, err := submit(ctx, client, r, o)
	refused, ok := errors.AsType[*api.Problem](err)
	if !ok || r.FilesTar == nil || refused.Code != api.CodeUpgrade &&
		!slices.ContainsFunc(refused.Errors, func(f api.Fault) bool { return f.Pointer == "/files_tar" }) {
		return task, err
	}
	if cannot := f.awaitFiles(&r); cannot != nil {
		return nil, errors.Join(errors.New("the cluster accepts files in the request once its upgrade is finished"), cannot)
	}
	return submit(ctx, client, r, o)
}

// explainFiles names the files that the program won't get as the user may expect.
func (f *runFlags) explainFiles(e *cli.Env) {
	if names := f.found.Skipped; len(names) > 0 {
		e.Say("left out, because they are pipes, sockets or devices: %s", someOf(names))
	}
	if links := f.found.LeadingOut; len(links) > 0 {
		remedy := "--follow-links sends the files that they lead to instead, and a directory needs a --file of its own"
		if f.followLinks {
			remedy = "--follow-links follows links to files only, and a directory needs a --file of its own"
		}
		e.Say("these links lead out of their directory and are sent as links: %s (%s)", someOf(links), remedy)
	}
}

// someOf lists the first names, and says how many more there are.
func someOf(names []string) string {
	list := strings.Join(names[:min(len(names), maxNamed)], ", ")
	if more := len(names) - maxNamed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return cli.Printable(list)
}
