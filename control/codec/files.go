package codec

import (
	"encoding/base64"
	"fmt"
	"math"
	"path"
	"strconv"
	"strings"

	"ecs/control/codec/strictjson"
	"ecs/internal/task"
	"ecs/proto/api"
)

// parseInput reads what the program gets as input: standard input, files and a terminal.
func parseInput(o *strictjson.Fields, s *task.Spec) {
	s.OpenStdin = o.Bool("open_stdin")
	s.TTY = o.Bool("tty")
	if size := o.Object("tty_size"); size != nil {
		rows, _ := size.Count("rows", 1, math.MaxUint16)
		cols, _ := size.Count("cols", 1, math.MaxUint16)
		if !s.TTY {
			size.Faults.Add(size.Pointer, "", "has no effect without tty")
		}
		s.TTYSize = task.TTYSize{Rows: uint16(rows), Cols: uint16(cols)}
		size.Done()
	}
	if v := o.Take("stdin"); v != nil {
		s.Stdin, _ = content(*v, o.Faults)
		s.StdinSize = int64(len(s.Stdin))
		switch {
		case s.OpenStdin:
			o.Faults.Add(v.Pointer, "", "cannot be combined with open_stdin; send the input over attach")
		case s.TTY:
			o.Faults.Add(v.Pointer, "", "cannot be combined with tty; use open_stdin and send the input over attach")
		}
	}
	s.Files = parseFiles(o)
	s.AwaitFiles = o.Bool("await_files")
	parseFilesTar(o, s)
}

func parseFilesTar(o *strictjson.Fields, s *task.Spec) {
	if v := o.Take("files_tar"); v != nil {
		var valid bool
		s.FilesTar, valid = content(*v, o.Faults)
		s.FilesTarSize = int64(len(s.FilesTar))
		switch {
		case s.AwaitFiles:
			o.Faults.Add(v.Pointer, "", "cannot be combined with await_files; send all files in one tar")
		case valid && s.FilesTarSize == 0:
			o.Faults.Add(v.Pointer, "", "must not be empty; leave it out if there are no files")
		}
	}
}

// filesDigest reads the text that stands for the task's tar when requests with the same
// idempotency key are compared.
func filesDigest(o *strictjson.Fields) string {
	digest := o.Text("files_digest")
	if len(digest) > api.MaxFilesDigest || strings.ContainsFunc(digest, func(r rune) bool { return r < ' ' || r > '~' }) {
		o.Faults.Add(o.At("files_digest"), "", "must be at most %d printable ASCII characters", api.MaxFilesDigest)
	}
	return digest
}

// content reads binary data, written as a string or as {"encoding": ..., "data": ...}.
func content(v strictjson.Value, f *strictjson.Faults) ([]byte, bool) {
	switch v.Kind {
	case strictjson.Text:
		return []byte(v.Text), true
	case strictjson.Object:
	default:
		f.Add(v.Pointer, "", `must be a string, or an object with encoding and data, not %s`, v.Kind)
		return nil, false
	}
	n := strictjson.FieldsOf(v, f)
	encoding := n.Of("encoding", strictjson.Text)
	data := n.Of("data", strictjson.Text)
	if n.Member("data") == nil {
		f.Add(n.At("data"), "", "is missing")
	}
	n.Done()
	switch {
	case data == nil:
		return nil, false
	case encoding == nil || encoding.Text == api.EncodingUTF8:
		return []byte(data.Text), true
	case encoding.Text != api.EncodingBase64:
		f.Add(encoding.Pointer, "", `must be %q or %q`, api.EncodingUTF8, api.EncodingBase64)
		return nil, false
	}
	b, err := base64.StdEncoding.Strict().DecodeString(data.Text)
	if err != nil {
		f.Add(data.Pointer, "", "is not valid base64 (RFC 4648, with padding and without line breaks): %v", err)
		return nil, false
	}
	return b, true
}

// parseFiles reads the files that are created in the container before the program starts.
func parseFiles(o *strictjson.Fields) []task.File {
	v := o.Of("files", strictjson.Array)
	if v == nil {
		return nil
	}
	if len(v.Items) > task.MaxFiles {
		o.Faults.Add(v.Pointer, "", "must have at most %d files", task.MaxFiles)
		return nil
	}
	list := make([]task.File, 0, len(v.Items))
	for _, item := range v.Items {
		n := strictjson.FieldsOf(item, o.Faults)
		if item.Kind != strictjson.Object {
			continue
		}
		file := task.File{Path: n.Text("path"), Mode: fileMode(n)}
		if n.Member("path") == nil {
			n.Faults.Add(n.At("path"), "", "is missing")
		} else {
			checkFilePath(n.Faults, n.At("path"), file.Path, list)
		}
		if c := n.Take("content"); c != nil {
			file.Content, _ = content(*c, n.Faults)
		} else {
			n.Faults.Add(n.At("content"), "", `is missing; "" makes an empty file`)
		}
		file.Size = int64(len(file.Content))
		n.Done()
		list = append(list, file)
	}
	return list
}

func renderFiles(files []task.File) (list []api.SpecFile) {
	for _, f := range files {
		list = append(list, api.SpecFile{Path: f.Path, Mode: fmt.Sprintf("%04o", f.Mode), Bytes: f.Size})
	}
	return list
}

// fileMode reads permission bits in octal.
func fileMode(n *strictjson.Fields) uint32 {
	v := n.Of("mode", strictjson.Text)
	if v == nil {
		return task.FileMode
	}
	mode, err := strconv.ParseUint(v.Text, 8, 32)
	if err != nil || mode > task.MaxFileMode || len(v.Text) > 4 {
		n.Faults.Add(v.Pointer, "", `must be permission bits in octal, such as "0644", at most "0777"`)
	}
	return uint32(mode)
}

// initDirectory is where every container has the init binary.
const initDirectory = "/.ecs"

// checkFilePath requires a clean absolute path that conflicts with no earlier file.
func checkFilePath(f *strictjson.Faults, pointer, name string, before []task.File) {
	switch {
	case !strings.HasPrefix(name, "/"):
		f.Add(pointer, "", "must be an absolute path")
		return
	case len(name) > maxPath:
		f.Add(pointer, "", "must be at most %d bytes long", maxPath)
		return
	case path.Clean(name) != name || name == "/":
		f.Add(pointer, "", `must be the clean path of a file: no ".", no "..", no "//" and no "/" at the end`)
		return
	case task.ClosedToFiles(name):
		f.Add(pointer, "", "must not be in /proc, /sys or %s", initDirectory)
		return
	}
	for _, other := range before {
		switch {
		case other.Path == "":
		case other.Path == name:
			f.Add(pointer, "", "is a duplicate")
		case within(name, other.Path), within(other.Path, name):
			f.Add(pointer, "", "conflicts with %s: a file cannot contain another one", other.Path)
		}
	}
}

// within reports whether name is dir or is inside it.
func within(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }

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

func renderOutputs(t *task.Task) *api.Outputs {
	o := t.Result.Outputs
	if o == nil {
		return nil
	}
	v := &api.Outputs{Bytes: o.Bytes, Entries: o.Entries, SHA256: HashOf(o.Stream()), Truncated: o.Truncated, Lost: o.Lost,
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
