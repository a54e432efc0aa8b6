package api

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/task"
	"ecs/proto/api"
)

// outputPaths reads the paths of the files to keep after the task has ended.
func outputPaths(o *strictjson.Fields) []string {
	paths := o.Texts("outputs")
	if len(paths) > task.MaxOutputPaths {
		o.Faults.Add(o.At("outputs"), "", "must be at most %d paths", task.MaxOutputPaths)
		return nil
	}
	for i, p := range paths {
		checkOutputPath(o.Faults, at(o.At("outputs"), i), p, paths[:i])
	}
	return paths
}

// checkOutputPath requires a clean absolute path outside the kernel's file systems that
// does not overlap with an earlier one.
func checkOutputPath(f *strictjson.Faults, pointer, name string, before []string) {
	switch {
	case !strings.HasPrefix(name, "/"):
		f.Add(pointer, "", "must be an absolute path")
		return
	case len(name) > task.MaxOutputPath:
		f.Add(pointer, "", "must be at most %d bytes long", task.MaxOutputPath)
		return
	case path.Clean(name) != name || name == "/":
		f.Add(pointer, "", `must be a clean path below the root: no ".", no "..", no "//" and no "/" at the end`)
		return
	}
	for _, closed := range []string{"/proc", "/sys", "/dev", initDirectory} {
		if within(name, closed) {
			f.Add(pointer, "", "must not be in /proc, /sys, /dev or %s", initDirectory)
			return
		}
	}
	for _, other := range before {
		switch {
		case other == name:
			f.Add(pointer, "", "is a duplicate")
		case other != "" && (within(name, other) || within(other, name)):
			f.Add(pointer, "", "overlaps with %s: one is inside the other", other)
		}
	}
}

// outputs serves GET /v2/tasks/{id}/outputs: a tar archive of a finished task's files.
func (h *Handler) outputs(w http.ResponseWriter, r *http.Request, p httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	t, err := h.lookup(r, p)
	if err != nil {
		return err
	}
	if len(t.Spec.Outputs) > 0 && t.State != task.Finished {
		// It may have finished, and another node may already know.
		if err := h.sync(r.Context()); err != nil {
			return err
		}
		if t = h.visibleTask(r, t.ID); t == nil {
			return errNotFound()
		}
	}
	if err := hasOutputs(t); err != nil {
		return err
	}
	removeReadDeadline(w)
	w.Header().Set("Content-Type", "application/x-tar")
	return h.finishedOutput(w, r, t, api.OutputsTar, 0)
}

// hasOutputs returns nil if a task has an archive, else an error with the reason.
func hasOutputs(t *task.Task) error {
	refuse := func(code api.Code, format string, args ...any) error {
		return &api.Problem{Code: code, Task: string(t.ID), Detail: fmt.Sprintf(format, args...)}
	}
	switch {
	case len(t.Spec.Outputs) == 0:
		return refuse(api.CodeNoOutputs, "the task did not request any; list the paths in its member outputs")
	case t.State != task.Finished:
		return refuse(api.CodeNotFinished, "the task is %s; its files are collected when its program has ended", t.State)
	case t.Result.Outputs == nil && mayHaveRun(t):
		return refuse(api.CodeOutputLost, "the files were lost with the attempt that wrote them; the outcome of the task is %s", t.Result.Outcome)
	case t.Result.Outputs == nil:
		return refuse(api.CodeNoOutputs, "the program never ran (%s), so there are no files", t.Result.Outcome)
	case t.Result.Outputs.Lost != "":
		return refuse(api.CodeOutputLost, "the files could not be kept: %s", t.Result.Outputs.Lost)
	}
	return nil
}

// mayHaveRun reports whether an attempt of the task may have started the program.
func mayHaveRun(t *task.Task) bool {
	return slices.ContainsFunc(t.Attempts, func(a task.Attempt) bool {
		return a.Outcome.Infrastructure() || !a.StartedAt.IsZero() && a.Outcome != task.StartFailed
	})
}

func renderOutputs(t *task.Task) *api.Outputs {
	o := t.Result.Outputs
	if o == nil {
		return nil
	}
	v := &api.Outputs{Bytes: o.Bytes, Entries: o.Entries, SHA256: hashOf(o.Stream()), Truncated: o.Truncated, Lost: o.Lost,
		LeftOutCount: o.LeftOutCount}
	for _, l := range o.LeftOut {
		v.LeftOut = append(v.LeftOut, api.LeftOut(l))
	}
	for _, i := range o.Missing {
		if i >= 0 && i < len(t.Spec.Outputs) {
			v.Missing = append(v.Missing, t.Spec.Outputs[i])
		}
	}
	return v
}
