// Package lazy puts off work that a package would otherwise do whenever a program starts. ecsctl starts for
// each command, and most commands use few of its packages.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp returns a function that compiles expr at its first call, and panics then if expr is invalid.
// expr must consist of string literals, so that test/lint can check it. The function may be called concurrently.
func Regexp(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
