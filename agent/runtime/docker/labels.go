package docker

import (
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/filters"

	"ecs/internal/task"
)

// These labels mark the objects that this package creates on the engine.
const (
	labelCluster = "ecs.cluster"
	labelNode    = "ecs.node"
	labelTask    = "ecs.task"
	labelAttempt = "ecs.attempt"
	labelEpoch   = "ecs.epoch"
	// labelWarm lets people recognise warm containers and filter for them.
	labelWarm = "ecs.parked"
	// labelReference lets people recognise reference containers, which serve as templates for other containers. The
	// label's text must not change, because existing containers have it.
	labelReference = "ecs.template"
)

// referencePrefix begins the made-up task id of every reference container. Such a container runs no task, and serves as
// a template for other containers. The prefix must not change, because existing labels, container names and directory
// names contain it.
const referencePrefix = "template-"

// NewReferenceID returns a new attempt ID that tells Driver.Build to make a reference container. A reference container
// runs no task, and its PID 1 only waits. The agent starts other containers without the engine by copying the reference
// container's configuration and reusing its layers.
func NewReferenceID() task.AttemptID {
	return task.AttemptID{Task: task.ID(referencePrefix + strings.ToLower(rand.Text()))}
}

// IsReference reports whether an attempt ID comes from NewReferenceID. Such an ID belongs to a container that runs no
// task and serves as a template for other containers.
func IsReference(t task.AttemptID) bool {
	return t.Attempt == 0 && strings.HasPrefix(string(t.Task), referencePrefix)
}

func (e *Engine) labels(t task.AttemptID) map[string]string {
	labels := map[string]string{
		labelCluster: e.cluster,
		labelNode:    e.node,
		labelTask:    string(t.Task),
		labelAttempt: strconv.Itoa(t.Attempt),
		labelEpoch:   strconv.FormatUint(t.Epoch, 10),
	}
	if IsReference(t) {
		labels[labelReference] = "true"
	} else if t.Attempt == 0 {
		labels[labelWarm] = "true"
	}
	return labels
}

// attemptIDOf reads an attempt ID from a container's labels. ok is false if the labels contain no valid attempt ID.
func attemptIDOf(labels map[string]string) (t task.AttemptID, ok bool) {
	attempt, err := strconv.Atoi(labels[labelAttempt])
	epoch, errEpoch := strconv.ParseUint(labels[labelEpoch], 10, 64)
	if err != nil || errEpoch != nil || labels[labelTask] == "" {
		return task.AttemptID{}, false
	}
	return task.AttemptID{Task: task.ID(labels[labelTask]), Attempt: attempt, Epoch: epoch}, true
}

// owns reports whether an object with these labels belongs to this agent.
func (e *Engine) owns(labels map[string]string) bool {
	return labels[labelCluster] == e.cluster && labels[labelNode] == e.node
}

// ownFilter selects objects with this agent's labels.
func (e *Engine) ownFilter() filters.Args {
	only := clusterFilter(e.cluster)
	only.Add("label", labelNode+"="+e.node)
	return only
}

// clusterFilter selects objects that any agent of the cluster made.
func clusterFilter(cluster string) filters.Args {
	return filters.NewArgs(filters.Arg("label", labelCluster+"="+cluster))
}
