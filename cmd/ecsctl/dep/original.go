package dep

import (
	"context"
	"errors"

	"ecs/internal/pki/clusterfiles"
	"ecs/ops/gce"
	"ecs/proto/api"
)

var errCopy = errors.New("this control node is a copy for a drill, and must not manage the machines of the original cluster")

// originalFleet keeps a scaler from acting for a copy, which would take all agents of the original
// for gone and delete their machines.
type originalFleet struct {
	gce.Fleet
	dataDir string
}

// Cluster implements gce.Fleet. Each step of a scaler begins with it, and a scaler may run since
// before the copy was made.
func (f originalFleet) Cluster(ctx context.Context) (*api.Cluster, error) {
	if _, isCopy := clusterfiles.OfCopy(f.dataDir); isCopy {
		return nil, errCopy
	}
	return f.Fleet.Cluster(ctx)
}
