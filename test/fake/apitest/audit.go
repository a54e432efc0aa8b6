package apitest

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync"
	"testing"
)

// Records is an audit stream for tests.
type Records struct {
	Mu  sync.Mutex
	Buf bytes.Buffer
}

// Write implements io.Writer.
func (r *Records) Write(p []byte) (int, error) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.Buf.Write(p)
}

// All returns all records as soon as there are at least n.
func (r *Records) All(t *testing.T, n int) []map[string]any {
	t.Helper()
	var list []map[string]any
	Eventually(t, "audit records", func() bool {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		list = nil
		for line := range strings.Lines(r.Buf.String()) {
			var m map[string]any
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				t.Fatalf("record %q: %v", line, err)
			}
			list = append(list, m)
		}
		return len(list) >= n
	})
	return list
}
