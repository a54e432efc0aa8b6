package verify

import (
	"context"
	"errors"
	"net/http"

	"ecs/proto/api"
)

// containers accepts nodes that are not listed, because agents are older during an upgrade.
func (s *nodeChecks) containers(ctx context.Context) error {
	var got api.ContainerList
	a, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/containers", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	if err == nil && got.Containers == nil {
		return errors.New("got no list of containers")
	}
	return err
}
