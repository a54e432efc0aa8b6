package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"ecs/proto/api"
	"ecs/test/chaos/check"
	"ecs/test/chaos/procs"
)

// redirectedLabel marks the tasks of ecsctl run. Its value is the key of the call.
const redirectedLabel = "redirected"

// redirections are the shell's ways to connect the stdout of the command "$@" to the file $FILE, which exists.
var redirections = []struct{ into, script, keeps string }{
	{into: "file", script: `exec "$@" >"$FILE"`},
	{into: "appended file", script: `exec "$@" >>"$FILE"`, keeps: oldContent},
	{into: "pipe", script: `set -o pipefail; "$@" | cat >"$FILE"`},
}

const oldContent = "old content\n"

// redirectedWork is one client for each redirection. Each calls ecsctl run with programs that are often retried.
type redirectedWork struct {
	c   *cluster
	mu  sync.Mutex
	all []redirectedCall
	err error
}

// redirectedCall is a call that has ended. What it should have printed depends on the number of its last attempt.
type redirectedCall struct {
	check.Redirected
	program, keeps string
	size           int
}

// run makes calls until working ends, and then waits for the last ones.
func (w *redirectedWork) run(ctx, working context.Context, seed uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var clients sync.WaitGroup
	for kind := range redirections {
		rng := rand.New(rand.NewPCG(seed, uint64(7000+kind)))
		clients.Go(func() {
			for n := 0; working.Err() == nil; n++ {
				call, err := w.one(ctx, rng, kind, n)
				w.mu.Lock()
				w.all, w.err = append(w.all, call), errors.Join(w.err, err)
				w.mu.Unlock()
				pauseFor(working, second)
			}
		})
	}
	<-working.Done()
	defer time.AfterFunc(batchWithin, cancel).Stop()
	clients.Wait()
}

// one makes a client's call number n. Its stdout and its stderr stay in the run's directory.
func (w *redirectedWork) one(ctx context.Context, rng *rand.Rand, kind, n int) (redirectedCall, error) {
	how, key := redirections[kind], fmt.Sprintf("r%d-%d", kind, n)
	call := redirectedCall{program: procs.Retried[n%len(procs.Retried)], keeps: how.keeps, size: rng.IntN(200_000)}
	call.Key, call.Into, call.Status = key, how.into, -1
	file := filepath.Join(w.c.dir, redirectedLabel, key)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(oldContent), 0o600)); err != nil {
		return call, err
	}
	length := time.Duration(300+rng.IntN(4000)) * time.Millisecond
	firstExit := 1 - n%2 // every other program fails once, and the others are retried only after a fault
	cmd := exec.CommandContext(ctx, "bash", "-c", how.script, "bash", filepath.Join(w.c.bin, "ecsctl"), "run",
		"--label", redirectedLabel+"="+key, "--retry", "10", "--retry-program", "1", "--backoff", "100ms", "--lease", "10s",
		"--timeout", "10m", "--queue-timeout", fmt.Sprint(mostJump+1, "h"), "--zone", "a", "--zone", "b", "--zone", "c",
		"chaos/beat:1", call.program, length.String(), fmt.Sprint(firstExit), fmt.Sprint(call.size))
	var said bytes.Buffer
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(w.environment(), "FILE="+file), &said, second
	if err := cmd.Run(); cmd.ProcessState == nil {
		return call, fmt.Errorf("start ecsctl run: %w", err)
	}
	printed, err := os.ReadFile(file)
	call.Status, call.Got = cmd.ProcessState.ExitCode(), check.Digest(printed)
	return call, errors.Join(err, os.WriteFile(file+".stderr", said.Bytes(), 0o600))
}

// environment returns the variables with which ecsctl reaches this cluster and nothing else.
func (w *redirectedWork) environment() []string {
	var endpoints []string
	for _, n := range w.c.controls() {
		endpoints = append(endpoints, "https://"+n.addr+":"+httpPort)
	}
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + w.c.dir, "ECS_ENDPOINT=" + strings.Join(endpoints, ","),
		"ECS_KEY=" + w.c.key, "ECS_SECRET=" + w.c.secret, "ECS_CA_CERT=" + w.c.apiCA()}
}

// read returns the calls, each with the output of its last attempt. All tasks must have finished.
func (w *redirectedWork) read(ctx context.Context) ([]check.Redirected, error) {
	var runs []check.Redirected
	for _, call := range w.all {
		page, err := w.c.nodes[0].client.List(ctx, api.ListOptions{Labels: []string{redirectedLabel + "=" + call.Key}})
		if err != nil {
			return runs, errors.Join(w.err, err)
		}
		if len(page.Tasks) > 0 {
			call.Attempts = page.Tasks[0].LastAttempt()
			call.Want = check.Digest(append([]byte(call.keeps), procs.AttemptOutput(call.program, call.Attempts, call.size)...))
		}
		runs = append(runs, call.Redirected)
	}
	return runs, w.err
}
