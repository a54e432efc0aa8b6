package lint

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// TestLazyExpressionsCompile finds an invalid expression, which would otherwise panic only when it is first used.
func TestLazyExpressionsCompile(t *testing.T) {
	files := token.NewFileSet()
	check := func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || types.ExprString(call.Fun) != "lazy.Regexp" {
			return true
		}
		info := types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
		err := types.CheckExpr(files, nil, token.NoPos, call.Args[0], &info)
		if err == nil {
			_, err = regexp.Compile(constant.StringVal(info.Types[call.Args[0]].Value))
		}
		if err != nil {
			t.Errorf("%s: want string literals with a valid expression: %v", files.Position(call.Pos()), err)
		}
		return false
	}
	for _, p := range list(t) {
		if !slices.Contains(p.Imports, "ecs/internal/lazy") {
			continue
		}
		for _, name := range p.GoFiles {
			tree, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(tree, check)
		}
	}
}
