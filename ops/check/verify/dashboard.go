package verify

import (
	"context"
	"fmt"
	"net/http"

	"ecs/proto/api"
)

func (s *taskChecks) overview(ctx context.Context) error {
	var got api.Overview
	a, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/overview", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	if err == nil && len(got.Minutes) != 60 {
		return fmt.Errorf("got a history of %d minutes, want 60", len(got.Minutes))
	}
	return err
}

// noDashboardLink creates no link, because a check should not leave a way to sign in behind.
func (s *taskChecks) noDashboardLink(ctx context.Context) error {
	a, err := s.want(ctx, http.StatusBadRequest, nil, http.MethodPost, "/v2/dashboard/links?unknown=1", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	return err
}
