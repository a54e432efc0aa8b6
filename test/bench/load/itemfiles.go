package main

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"ecs/proto/api"
	"ecs/test/images"
)

const (
	itemFileBytes = 3 << 20
	// mostItemFilesTime is the target for a batch, relative to the fastest pool of single tasks.
	mostItemFilesTime = 1.2
)

// itemFilesResults is the result of the part itemfiles.
type itemFilesResults struct {
	Files int `json:"files"`
	// Ways has the round with the median time of each way. The first is the batch.
	Ways   []filesRound  `json:"ways"`
	Ratio  float64       `json:"ratio"`
	Memory []filesMemory `json:"memory"`
}

// filesRound is the cost of running one task for each file.
type filesRound struct {
	Way     string  `json:"way"`
	Seconds float64 `json:"seconds"`
	CPU     float64 `json:"cpu_s"` // of the control nodes and the agent
}

// filesMemory has the peaks of resident memory during one batch.
type filesMemory struct {
	Files      int     `json:"files"`
	CallerMiB  float64 `json:"ecsctl_peak_mib"`
	ControlMiB float64 `json:"control_peak_mib"`
	AgentMiB   float64 `json:"agent_peak_mib"`
}

// measureItemFiles compares a batch that has one file for each item with pools of single tasks.
func measureItemFiles(ctx context.Context, o options, engine *client.Client) (*itemFilesResults, error) {
	found := &itemFilesResults{Files: o.itemFiles}
	err := withFilesBench(ctx, o, engine, func(b *filesBench) (err error) {
		found.Ways, err = b.compare(ctx, o.itemFiles, o.repeats)
		return err
	})
	if err != nil {
		return nil, err
	}
	found.Ratio = found.Ways[0].Seconds / slices.MinFunc(found.Ways[1:], bySeconds).Seconds
	for _, files := range []int{o.itemFiles, 10 * o.itemFiles} {
		// Each size has new daemons, so that their peaks are its own.
		err := withFilesBench(ctx, o, engine, func(b *filesBench) error {
			err := b.batch(ctx, files)
			found.Memory = append(found.Memory, filesMemory{Files: files, CallerMiB: b.callerMiB, ControlMiB: b.peakMiB("control"), AgentMiB: b.peakMiB("agent")})
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%d files: %w", files, err)
		}
	}
	return found, nil
}

func bySeconds(a, b filesRound) int { return cmp.Compare(a.Seconds, b.Seconds) }

// filesBench runs tasks that count the bytes of a file. It sends the same file to each, because nothing
// on the way looks for duplicates.
type filesBench struct {
	*cluster
	ecsctl, file string
	callerMiB    float64 // the peak of ecsctl
}

func withFilesBench(ctx context.Context, o options, engine *client.Client, do func(*filesBench) error) error {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, content := filepath.Join(dir, "file"), make([]byte, itemFileBytes)
	_, _ = rand.Read(content) // never fails, see crypto/rand
	if err := os.WriteFile(file, content, 0o644); err != nil {
		return err
	}
	return withCluster(ctx, engine, o.installation(), func(c *cluster) error {
		return do(&filesBench{cluster: c, ecsctl: filepath.Join(o.bin, "ecsctl"), file: file})
	})
}

// compare lets the ways take turns, and returns the median round of each.
func (b *filesBench) compare(ctx context.Context, files, rounds int) (medians []filesRound, err error) {
	ways := []way{{name: "ecsctl batch run", do: func(ctx context.Context) error { return b.batch(ctx, files) }}}
	for _, threads := range []int{8, 32} {
		ways = append(ways, way{name: fmt.Sprintf("single tasks, %d at once", threads), do: func(ctx context.Context) error { return b.singly(ctx, files, threads) }})
	}
	if err := b.single(ctx); err != nil { // the agent prepares the image
		return nil, err
	}
	all := make([][]filesRound, len(ways))
	for range rounds {
		for i, w := range ways {
			unix.Sync() // so that none pays for what an earlier one has written
			began, cpu := time.Now(), b.daemonSeconds()
			if err := w.do(ctx); err != nil {
				return nil, fmt.Errorf("%s: %w", w.name, err)
			}
			all[i] = append(all[i], filesRound{Way: w.name, Seconds: time.Since(began).Seconds(), CPU: b.daemonSeconds() - cpu})
		}
	}
	for _, measured := range all {
		slices.SortFunc(measured, bySeconds)
		medians = append(medians, measured[rounds/2])
	}
	return medians, nil
}

func (b *filesBench) daemonSeconds() (sum float64) {
	for _, n := range b.Nodes {
		sum += cpuSeconds(n.PID)
	}
	return sum
}

// counted is what each task must print.
var counted = fmt.Sprint(itemFileBytes, " /in")

func (b *filesBench) batch(ctx context.Context, files int) error {
	var said strings.Builder
	run := exec.CommandContext(ctx, b.ecsctl, "batch", "run", "--file", "{}:/in", images.Busybox, "sh", "-c", "wc -c /in")
	run.Env, run.Stdin, run.Stderr = b.callerEnv(filepath.Dir(b.file)), strings.NewReader(strings.Repeat(b.file+"\n", files)), &said
	out, err := run.StdoutPipe()
	if err == nil {
		err = run.Start()
	}
	if err != nil {
		return err
	}
	right := 0
	for lines := bufio.NewScanner(out); lines.Scan(); {
		// The peak that Wait reports would include the memory of this process.
		b.callerMiB = max(b.callerMiB, peakResidentMiB(run.Process.Pid))
		if lines.Text() == counted {
			right++
		}
	}
	if err := run.Wait(); err != nil || right != files {
		return errors.Join(err, fmt.Errorf("%d of %d items got their file: %s", right, files, &said))
	}
	return nil
}

func (b *filesBench) singly(ctx context.Context, files, threads int) error {
	pool, ctx := errgroup.WithContext(ctx)
	pool.SetLimit(threads)
	for range files {
		pool.Go(func() error { return b.single(ctx) })
	}
	return pool.Wait()
}

func (b *filesBench) single(ctx context.Context) error {
	task, err := b.api.Submit(ctx, api.TaskRequest{Image: images.Busybox, Command: []string{"sh", "-c", "wc -c /in"}, AwaitFiles: true}, api.SubmitOptions{})
	if err == nil {
		err = b.api.SendFiles(ctx, task.ID, b.pack)
	}
	if err == nil {
		task, err = b.api.Wait(ctx, task.ID)
	}
	if err == nil && (task.Stdout == nil || task.Stdout.Data != counted+"\n") {
		return fmt.Errorf("task %s has not got its file: %s %s", task.ID, task.Outcome, task.Reason)
	}
	return err
}

func (b *filesBench) pack(to io.Writer) error {
	file, err := os.Open(b.file)
	if err != nil {
		return err
	}
	defer file.Close()
	w := tar.NewWriter(to)
	if err = w.WriteHeader(&tar.Header{Name: "in", Mode: 0o644, Size: itemFileBytes}); err == nil {
		_, err = io.Copy(w, file)
	}
	return errors.Join(err, w.Close())
}

func (r *itemFilesResults) print(w *strings.Builder) {
	fmt.Fprintf(w, "%d files of %s, one for each task, with an object store in a directory\n\n", r.Files, api.Size(itemFileBytes))
	t := newTable(w, "submitted as", "seconds", "CPU seconds of the daemons")
	for _, way := range r.Ways {
		t.row("%s\t%.2f\t%.2f", way.Way, way.Seconds, way.CPU)
	}
	t.end()
	fmt.Fprintf(w, "The batch takes %.2f times as long as the fastest pool of single tasks; the target is at most %g.\n\n", r.Ratio, mostItemFilesTime)
	t = newTable(w, "peak resident memory", "ecsctl MiB", "control node MiB", "agent MiB")
	for _, m := range r.Memory {
		t.row("%d files\t%.0f\t%.0f\t%.0f", m.Files, m.CallerMiB, m.ControlMiB, m.AgentMiB)
	}
	t.end()
}
