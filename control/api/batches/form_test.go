package batches

import (
	"errors"
	"io"
	"strings"
	"testing"

	"ecs/internal/task"
)

// Any other error would be reported as a failure of the object store, and clients would repeat the request.
func FuzzAFormHasPartsOrIsRefused(f *testing.F) {
	for _, seed := range []string{"", "--b--", "--b\r\n\r\ntar", "--b\r\nA: b\r\n\r\ntar\r\n--b\r\n\r\n\r\n--b--\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		seen := false
		for part, err := range formParts("multipart/form-data; boundary=b", strings.NewReader(body)) {
			if seen = true; err == nil {
				_, err = io.Copy(io.Discard, part)
			}
			if err != nil && !errors.As(err, new(*task.Error)) {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		if !seen {
			t.Error("got neither a part nor a refusal")
		}
	})
}
