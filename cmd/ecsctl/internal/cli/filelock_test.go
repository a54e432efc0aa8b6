package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

func TestConcurrentChangesLoseNoContext(t *testing.T) {
	home := t.TempDir()
	vars := Vars(func(name string) (string, bool) { return home, name == "XDG_CONFIG_HOME" })
	abandoned, long := contextsPath(vars)+".lock", time.Now().Add(-time.Minute)
	must := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	add := func(name string) {
		must(ChangeContexts(vars, func(f *Contexts) error {
			f.Contexts[name] = Context{Endpoints: []string{"http://127.0.0.1:1"}, Key: "k", Secret: "s"}
			return nil
		}))
	}
	must(os.MkdirAll(filepath.Dir(abandoned), 0o700))
	must(os.WriteFile(abandoned, nil, 0o600))
	must(os.Chtimes(abandoned, long, long))
	add("first")

	var changes sync.WaitGroup
	for i := range 20 {
		changes.Go(func() { add(fmt.Sprint("c", i)) })
	}
	changes.Wait()
	f, err := ReadContexts(vars)
	if must(err); len(f.Contexts) != 21 {
		t.Errorf("got %d contexts, want 21", len(f.Contexts))
	}
}
