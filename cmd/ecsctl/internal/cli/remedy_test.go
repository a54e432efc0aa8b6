package cli

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"ecs/proto/api"
)

// TestEachOfSeveralFaultsHasItsRemedy: `nodes drain a b` may fail for two different
// reasons.
func TestEachOfSeveralFaultsHasItsRemedy(t *testing.T) {
	none := WithListHint(&api.Problem{Code: api.CodeNotFound}, ListsNodes)
	err := errors.Join(fmt.Errorf("a: %w", none), fmt.Errorf("b: %w", syscall.ECONNREFUSED), fmt.Errorf("c: %w", none))
	got := Remedy(err)
	if strings.Count(got, ListsNodes) != 1 || !strings.Contains(got, "is the cluster running?") {
		t.Errorf("got %q, want both remedies, each once", got)
	}
}
