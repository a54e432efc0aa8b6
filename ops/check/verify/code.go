package verify

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"ecs/proto/api"
)

// runCode also accepts the refusal for an image without Python, which the task's container has to cause.
func (s *sandboxChecks) runCode(ctx context.Context) error {
	var got api.CodeResult
	a, err := s.call(ctx, http.StatusOK, &got, http.MethodPost, "/code", `{"code":"print(6 * 7)","context":"verify"}`)
	switch {
	case a.status == http.StatusUnprocessableEntity && strings.Contains(string(a.body), "needs Python"):
		return nil
	case err == nil && got.Stdout != "42\n":
		return fmt.Errorf("got %s, want the output 42", short(a.body))
	}
	return skipEarlierRelease(a, err)
}

func (s *sandboxChecks) removeCodeContext(ctx context.Context) error {
	return skipEarlierRelease(s.call(ctx, http.StatusNoContent, nil, http.MethodDelete, "/code/verify", ""))
}
