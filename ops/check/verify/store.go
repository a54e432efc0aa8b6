package verify

import (
	"context"
	"errors"
	"net/http"

	"ecs/proto/api"
)

func (s *taskChecks) store(ctx context.Context) error {
	_, err := s.askStore(ctx, http.MethodGet, "/v2/store")
	return err
}

func (s *taskChecks) checkStore(ctx context.Context) error {
	got, err := s.askStore(ctx, http.MethodPost, "/v2/store/check")
	if err == nil && got.Problem != "" {
		return errors.New(got.Problem)
	}
	return err
}

func (s *taskChecks) askStore(ctx context.Context, method, path string) (got api.ObjectStore, err error) {
	a, err := s.want(ctx, http.StatusOK, &got, method, path, "")
	if a.status == http.StatusNotFound {
		return got, errEarlierRelease
	}
	if err == nil && got.MaxResult <= 0 {
		return got, errors.New("got no limit for results")
	}
	return got, err
}
