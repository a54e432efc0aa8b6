package lint

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestFilesHoldOneIdea limits the length of files.
func TestFilesHoldOneIdea(t *testing.T) {
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && d.Name() != ".." && d.Name() != "." || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, ".pb.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if lines := bytes.Count(text, []byte("\n")); lines > 500 {
			t.Errorf("%s has %d lines, want at most 500", path, lines)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestTypesHaveFewMethods finds a type with many duties, whose methods can hide in many small
// files. Any of them may touch any field, so nobody can know what a change affects.
func TestTypesHaveFewMethods(t *testing.T) {
	const most = 40
	// The replicated state has one method for each question, and its change one for each command.
	exempt := []string{"ecs/control/state.Snapshot", "ecs/control/state.change"}
	methods := make(map[string]int)
	for path, p := range list(t) {
		if below(path, "ecs/proto") || below(path, "ecs/test") {
			continue
		}
		for _, name := range p.GoFiles {
			tree, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, declaration := range tree.Decls {
				if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv != nil {
					receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
					methods[path+"."+strings.TrimPrefix(receiver, "*")]++
				}
			}
		}
	}
	for name, count := range methods {
		if count > most && !slices.Contains(exempt, name) {
			t.Errorf("%s has %d methods, want at most %d: give one of its duties to a new type", name, count, most)
		}
	}
	for _, name := range exempt {
		if methods[name] <= most {
			t.Errorf("%s has %d methods, so it needs no exception", name, methods[name])
		}
	}
}
