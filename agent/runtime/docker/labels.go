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
	// labelWarm marks containers that were started as warm containers, so that people can recognise them and filter by
	// the label.
	labelWarm = "ecs.parked"
	// labelReference marks reference containers, also for people and their filters. The label is stored on the engine,
	// so the name "template" must stay.
	labelReference = "ecs.template"
)

// referencePrefix begins the task id in the attempt ID of a reference container. The prefix is stored in labels and in
// the names of containers and directories, so the name "template" must stay.
const referencePrefix = "template-"

// NewReferenceID returns a new attempt ID for which Driver.Build makes a reference container. The init of a reference
// container only waits, so that the container's configuration and layers can be copied.
func NewReferenceID() task.AttemptID {
	return task.AttemptID{Task: task.ID(referencePrefix + strings.ToLower(rand.Text()))}
}

// IsReference reports whether an attempt ID belongs to a reference container.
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
