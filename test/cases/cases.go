// Package cases has the test cases for rules that several programs must apply alike. They are JSON, so that
// the tests of the Python client read them too. README.md describes the files.
package cases

import (
	"embed"
	"encoding/json"
	"testing"
)

//go:embed *.json
var files embed.FS

// Read returns the cases in a file of this directory.
func Read[Case any](t testing.TB, file string) (all []Case) {
	t.Helper()
	data, err := files.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil || len(all) == 0 {
		t.Fatalf("%s: got %d cases, %v", file, len(all), err)
	}
	return all
}
