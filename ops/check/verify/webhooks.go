package verify

import (
	"context"
	"errors"
	"net/http"

	"ecs/proto/api"
)

// webhooks only lists, because this program has no address that the cluster could call.
func (s *taskChecks) webhooks(ctx context.Context) error {
	var got api.WebhookList
	a, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/webhooks", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	if err == nil && got.Deliveries == nil {
		return errors.New("got no list of deliveries")
	}
	return err
}

// removeNoWebhooks sends an unknown parameter, because the key may have deliveries that are still wanted.
func (s *taskChecks) removeNoWebhooks(ctx context.Context) error {
	a, err := s.want(ctx, http.StatusBadRequest, nil, http.MethodDelete, "/v2/webhooks?by=verify", "")
	if a.status == http.StatusNotFound {
		return errEarlierRelease
	}
	return err
}
