package dispatch

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"ecs/internal/task"
)

// maxListedTar is how large a tar may be, without compression, for withListedFiles. An older agent
// passes the files to ecs-init in one message of at most 1 MiB, which also holds the rest of a
// request of up to 256 KiB. That limit is fixed in released agents, whatever newer ones accept.
const maxListedTar = 1<<20 - 256<<10

// withListedFiles returns the spec with the files of its tar in Files, for an agent that can't unpack
// FilesTar. Their times and the modes of directories are lost, as they were with an ecsctl of
// that agent's version. It returns the spec unchanged if Files can't express the tar.
func withListedFiles(s task.Spec) task.Spec {
	plain, ok := decompress(s.FilesTar)
	if !ok {
		return s
	}
	files, ok := listFiles(plain)
	if !ok {
		return s
	}
	for _, f := range s.Files {
		files = addFile(files, f)
	}
	if len(files) <= task.MaxFiles {
		s.Files, s.FilesTar, s.FilesTarSize = files, nil, 0
	}
	return s
}

// decompress returns a plain tar, unless that is damaged or larger than maxListedTar.
func decompress(data []byte) (plain []byte, ok bool) {
	in, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil { // otherwise it is plain already, or listFiles refuses it
		if data, err = io.ReadAll(io.LimitReader(in, maxListedTar+1)); err != nil {
			return nil, false
		}
	}
	return data, len(data) <= maxListedTar
}

// listFiles returns the files of a tar that has only regular files and the directories that lead
// to them.
func listFiles(plain []byte) (files []task.File, ok bool) {
	in, space := tar.NewReader(bytes.NewReader(plain)), int64(maxListedTar)
	var directories []string
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, false
		}
		name := path.Join("/", h.Name)
		switch {
		case h.Typeflag == tar.TypeXGlobalHeader: // git archive writes one
		case slices.Contains(strings.Split(h.Name, "/"), ".."), task.ClosedToFiles(name):
			return nil, false // an agent relies on the control nodes to check the paths of Files
		case h.Typeflag == tar.TypeDir:
			directories = append(directories, strings.TrimSuffix(name, "/")+"/")
		case h.Typeflag != tar.TypeReg, name == "/", h.Size > space: // a sparse file is longer than its part of the tar
			return nil, false
		default:
			content, err := io.ReadAll(in)
			if err != nil {
				return nil, false
			}
			space -= h.Size
			files = addFile(files, task.File{Path: name, Mode: uint32(h.Mode & task.MaxFileMode), Content: content, Size: h.Size})
		}
	}
	empty := func(directory string) bool {
		return !slices.ContainsFunc(files, func(f task.File) bool { return strings.HasPrefix(f.Path, directory) })
	}
	return files, len(files) > 0 && !slices.ContainsFunc(directories, empty)
}

// addFile appends a file. It replaces an earlier one with the same path, as unpacking would.
func addFile(files []task.File, f task.File) []task.File {
	return append(slices.DeleteFunc(files, func(other task.File) bool { return other.Path == f.Path }), f)
}

// lacking returns a feature that the task needs and that an agent with this log version would
// ignore, or "". A newer agent may still run the task.
func lacking(t *task.Task, logVersion uint32) string {
	for _, f := range task.Fields {
		if logVersion < f.Since && f.OldAgentCannot != "" && f.Used(t) {
			return f.OldAgentCannot
		}
	}
	return ""
}
