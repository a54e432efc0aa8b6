package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"ecs/proto/api"
)

// statusWithin is how long each control node may take to describe the cluster. The client alone would wait 30 s for
// each node that accepts connections but hangs.
const statusWithin = 8 * time.Second

// askStatus is like api.Client.Cluster, but gives up sooner. The client's later calls begin with the node that has
// responded.
func askStatus(ctx context.Context, client *api.Client) (*api.Cluster, error) {
	status := new(api.Cluster)
	err := client.Reach(ctx, func(ctx context.Context, at api.Endpoint) error {
		ctx, cancel := context.WithTimeout(ctx, statusWithin)
		defer cancel()
		err := readStatus(ctx, at, status)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
			return fmt.Errorf("a control node has not responded within %s: %w", statusWithin, err)
		}
		return err
	})
	return status, err
}

// confirmLeader returns an error unless a control node responds and has a leader.
func confirmLeader(ctx context.Context, client *api.Client) error {
	status, err := askStatus(ctx, client)
	if err == nil && status.Leader == "" {
		return errors.New("it has no leader")
	}
	return err
}

func readStatus(ctx context.Context, at api.Endpoint, into *api.Cluster) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.URL+"/v2/cluster", nil)
	if err != nil {
		return err
	}
	req.Header = at.Header
	resp, err := at.HTTP.Do(req)
	if err != nil {
		return err
	}
	if resp.StatusCode >= http.StatusBadRequest {
		return api.ReadProblem(resp)
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}
