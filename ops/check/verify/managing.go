package verify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ecs/proto/api"
)

// wantIfOffered is want for a call that earlier releases lack, or that needs a finished upgrade.
func (c caller) wantIfOffered(ctx context.Context, status int, into any, method, path, body string) error {
	a, err := c.want(ctx, status, into, method, path, body)
	switch {
	case err == nil:
	case a.status == http.StatusNotFound || a.status == http.StatusMethodNotAllowed:
		return errEarlierRelease
	case strings.Contains(string(a.body), string(api.CodeUpgrade)):
		return fmt.Errorf("%w: the upgrade of the cluster is not finished", ErrSkipped)
	}
	return err
}

func (s *taskChecks) remove(ctx context.Context) error {
	var got api.Task
	if _, err := s.want(ctx, http.StatusOK, &got, http.MethodPost, "/v2/tasks?wait=60s", s.body(nil, "true")); err != nil {
		return err
	}
	if err := s.wantIfOffered(ctx, http.StatusOK, new(api.RemovedTask), http.MethodDelete, "/v2/tasks/"+got.ID, ""); err != nil {
		return err
	}
	_, err := s.want(ctx, http.StatusNotFound, nil, http.MethodDelete, "/v2/tasks/"+got.ID, "")
	return err
}

func (s *taskChecks) usage(ctx context.Context) error {
	var got api.UsageReport
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/usage?days=2&totals=true", "")
	if err == nil && !slices.ContainsFunc(got.Owners, func(o api.OwnerUsage) bool { return o.Total.Tasks > 0 }) {
		return errors.New("no task is counted")
	}
	return err
}

func (s *clusterChecks) settings(ctx context.Context) error {
	var got api.ClusterSettings
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/cluster/settings", "")
	if err == nil && len(got.Settings) == 0 {
		return errors.New("got no settings")
	}
	return err
}

// refuses returns the check of a call that must have no effect on a cluster in use, so it is a bad request.
func (s *clusterChecks) refuses(method, path, body string) func(context.Context) error {
	return func(ctx context.Context) error {
		return s.wantIfOffered(ctx, http.StatusBadRequest, nil, method, path, body)
	}
}
