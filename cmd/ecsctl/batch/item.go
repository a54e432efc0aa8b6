package batch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"ecs/cmd/ecsctl/internal/output"
	"ecs/internal/text"
	"ecs/proto/api"
)

// item is the result of an item together with all of its output.
type item struct {
	*api.BatchResult
	stdout, stderr []byte
	large          bool     // the output is still in the cluster; see printLarge
	withheld       bool     // its stdout is not printed
	unfit          bool     // all that was asked for has arrived, but not all of it fits into its row of CSV
	missing        []string // a sentence for each part of the output or the files that has not arrived
}

// fetch gets the output that a result does not contain, and copies the item's files.
func (s *session) fetch(ctx context.Context, b *api.Batch, r *api.BatchResult) (it *item, err error) {
	it = &item{BatchResult: r}
	if r.Forgotten {
		it.missing = []string{"the cluster has deleted the task's record, and its output with it"}
		return it, nil
	}
	task, show := taskOfResult(b, r), s.transfers()
	// A retry prints all output of a cancelled item, so its beginning would stand twice in a file that gets both.
	if r.Outcome == api.OutcomeCancelled && !s.how.json && !s.how.csv && !s.how.failed && r.Stdout != nil && r.Stdout.Bytes > 0 {
		it.withheld, it.Stdout, task.Stdout = true, nil, nil
	}
	if s.how.json {
		it.missing = withoutLarge(task)
	} else if s.how.csv {
		onlyForRow(task, r.Succeeded())
	}
	if it.large = isLarge(task.Stdout) || isLarge(task.Stderr); !it.large {
		var stdout, stderr bytes.Buffer
		missing, err := output.Collect(ctx, s.client, task, &stdout, &stderr, show)
		if err != nil {
			return nil, err
		}
		it.stdout, it.stderr, it.missing = stdout.Bytes(), stderr.Bytes(), append(it.missing, missing...)
	}
	err = s.how.copier.copy(ctx, s.client, r, task, show)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) {
		return nil, err // all later items would fail too, and the command that continues begins with this one
	} else if err != nil {
		it.missing = append(it.missing, slices.Compact(strings.Split(err.Error(), "\n"))...)
	}
	if len(it.missing) > 0 {
		// If the whole cluster is out of reach, the output may still exist, and a later command can print it.
		if _, err := s.client.Batch(ctx, b.ID, 0); err != nil {
			return nil, err
		}
	}
	return it, nil
}

func taskOfResult(b *api.Batch, r *api.BatchResult) *api.Task {
	return &api.Task{ID: r.Task, State: api.StateFinished, Stdout: r.Stdout, Stderr: r.Stderr, Outputs: r.Outputs, Spec: b.Spec,
		Stored: r.Stored, NotStoredBecause: r.NotStoredBecause}
}

// jsonLine is what --json prints for an item.
type jsonLine struct {
	Index         int      `json:"index"`
	OriginalIndex int      `json:"original_index"`
	Args          []string `json:"args"`
	Task          string   `json:"task,omitempty"`
	Succeeded     bool     `json:"succeeded"`
	Outcome       string   `json:"outcome"`
	ExitCode      *int     `json:"exit_code,omitempty"`
	Signal        string   `json:"signal,omitempty"`
	Reason        string   `json:"reason,omitempty"`
	Hint          string   `json:"hint,omitempty"`
	// A stream that is not UTF-8 has another name, so that nobody takes its encoding for the text.
	Stdout       *string  `json:"stdout,omitempty"`
	StdoutBase64 []byte   `json:"stdout_base64,omitempty"`
	Stderr       *string  `json:"stderr,omitempty"`
	StderrBase64 []byte   `json:"stderr_base64,omitempty"`
	Missing      []string `json:"missing,omitempty"`

	Name      string            `json:"name,omitempty"`
	Cells     map[string]string `json:"cells,omitempty"`
	Line      int               `json:"line,omitzero"`
	RetriedIn string            `json:"retried_in,omitempty"`

	RefusedHosts []api.RefusedHost `json:"refused_hosts,omitempty"`
}

// printout is the bytes that are printed for an item.
type printout struct {
	stdout, stderr []byte
	tag            []byte // stands before each line
}

func (it *item) render(how *printing) printout {
	if !how.json {
		return printout{it.stdout, it.stderr, how.tagOf(it)}
	}
	l := jsonLine{Index: it.Index, OriginalIndex: it.OriginalIndex, Args: append([]string{}, it.Args...), Task: it.Task, Succeeded: it.Succeeded(),
		Outcome: it.Outcome, ExitCode: it.ExitCode, Signal: it.Signal, Reason: it.Reason, Hint: it.Hint, Missing: it.missing,
		Name: it.Name, Cells: it.Cells, Line: it.Line, RetriedIn: it.RetriedIn, RefusedHosts: it.RefusedHosts}
	if !it.Forgotten && !isLarge(it.Stdout) {
		l.Stdout, l.StdoutBase64 = textOrBytes(it.stdout)
	}
	if !it.Forgotten && !isLarge(it.Stderr) {
		l.Stderr, l.StderrBase64 = textOrBytes(it.stderr)
	}
	var line bytes.Buffer
	lines := json.NewEncoder(text.ReadableJSON(&line))
	lines.SetEscapeHTML(false)
	_ = lines.Encode(l) // it can't fail for these types
	return printout{stdout: line.Bytes()}
}

func textOrBytes(stream []byte) (*string, []byte) {
	if utf8.Valid(stream) {
		return new(string(stream)), nil
	}
	return nil, stream
}
