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
// files. Any of them may touch any field, so nobody can know what a change affects. Methods that are
// promoted from a type of the same package count too, because embedding it hides none of its fields.
func TestTypesHaveFewMethods(t *testing.T) {
	const most = 40
	// The replicated state has one method for each question, and its change one for each command.
	exempt := []string{"ecs/control/state.Snapshot", "ecs/control/state.change"}
	declared, embedded := make(map[string][]string), make(map[string][]string)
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
				switch d := declaration.(type) {
				case *ast.FuncDecl:
					if d.Recv != nil {
						receiver := typeName(path, d.Recv.List[0].Type)
						declared[receiver] = append(declared[receiver], d.Name.Name)
					}
				case *ast.GenDecl:
					addEmbedded(embedded, path, d)
				}
			}
		}
	}
	methods := make(map[string]int)
	for name := range embedded {
		methods[name] = countMethods(name, declared, embedded)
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

// typeName qualifies a type with the path of the package that mentions it. The result for a type
// of another package matches no declaration.
func typeName(path string, expr ast.Expr) string {
	name, _, _ := strings.Cut(types.ExprString(expr), "[")
	return path + "." + strings.TrimPrefix(name, "*")
}

// addEmbedded adds an entry for each type in d, which lists the types that it embeds.
func addEmbedded(embedded map[string][]string, path string, d *ast.GenDecl) {
	for _, spec := range d.Specs {
		outer, ok := spec.(*ast.TypeSpec)
		if !ok {
			continue
		}
		var inner []string
		if s, ok := outer.Type.(*ast.StructType); ok {
			for _, field := range s.Fields.List {
				if len(field.Names) == 0 {
					inner = append(inner, typeName(path, field.Type))
				}
			}
		}
		embedded[typeName(path, outer.Name)] = inner
	}
}

// countMethods counts the distinct method names of a type and of the types that it embeds at any depth.
func countMethods(name string, declared, embedded map[string][]string) int {
	var methods []string
	reached := []string{name}
	for i := 0; i < len(reached); i++ {
		methods = append(methods, declared[reached[i]]...)
		for _, inner := range embedded[reached[i]] {
			if !slices.Contains(reached, inner) {
				reached = append(reached, inner)
			}
		}
	}
	slices.Sort(methods)
	return len(slices.Compact(methods))
}
