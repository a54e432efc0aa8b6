package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/docker/docker/api/types/filters"

	"ecs/internal/task"
)

// Labels of everything that this package makes on the engine.
const (
	labelCluster = "ecs.cluster"
	labelNode    = "ecs.node"
	labelTask    = "ecs.task"
	labelAttempt = "ecs.attempt"
	labelEpoch   = "ecs.epoch"
	// labelParked marks containers that were started as warm containers, for people and
	// their filters.
	labelParked = "ecs.parked"
	// labelTemplate marks templates in the same way.
	labelTemplate = "ecs.template"
)

// containerName is the same each time an attempt's container is created, so that a
// container whose creation was not confirmed is found again. On a network it does not show the
// task: the engine's name server tells every container the names of its neighbours' addresses
// (moby, libnetwork, Network.ResolveIP).
func containerName(t task.AttemptID, on task.Network) string {
	name := fmt.Sprintf("%s-%d", t.Task, t.Attempt)
	if on == task.NetworkEgress {
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:16])
	}
	return "ecs-" + name
}

func (r *Runtime) labels(t task.AttemptID) map[string]string {
	labels := map[string]string{
		labelCluster: r.cfg.Cluster,
		labelNode:    r.cfg.Node,
		labelTask:    string(t.Task),
		labelAttempt: strconv.Itoa(t.Attempt),
		labelEpoch:   strconv.FormatUint(t.Epoch, 10),
	}
	if isTemplateAttemptID(t) {
		labels[labelTemplate] = "true"
	} else if isWarmAttemptID(t) {
		labels[labelParked] = "true"
	}
	return labels
}

// attemptIDOf reads an attempt's token from labels; ok is false if they contain none.
func attemptIDOf(labels map[string]string) (t task.AttemptID, ok bool) {
	attempt, err := strconv.Atoi(labels[labelAttempt])
	if err != nil {
		return task.AttemptID{}, false
	}
	epoch, err := strconv.ParseUint(labels[labelEpoch], 10, 64)
	if err != nil {
		return task.AttemptID{}, false
	}
	return task.AttemptID{Task: task.ID(labels[labelTask]), Attempt: attempt, Epoch: epoch}, labels[labelTask] != ""
}

// owns reports whether the labels are this agent's.
func (r *Runtime) owns(labels map[string]string) bool {
	return labels[labelCluster] == r.cfg.Cluster && labels[labelNode] == r.cfg.Node
}

// ownFilter selects objects with this agent's labels.
func (r *Runtime) ownFilter() filters.Args {
	return filters.NewArgs(
		filters.Arg("label", labelCluster+"="+r.cfg.Cluster),
		filters.Arg("label", labelNode+"="+r.cfg.Node))
}

// clusterFilter selects objects that any agent of the cluster made.
func clusterFilter(cluster string) filters.Args {
	return filters.NewArgs(filters.Arg("label", labelCluster+"="+cluster))
}
