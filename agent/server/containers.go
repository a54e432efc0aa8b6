package server

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// cpuInterval is the time over which CPU use is measured, as in `docker stats`. The kernel enforces a CPU limit by
	// pausing a container for fractions of a second. The interval is long enough to average out those pauses.
	cpuInterval = time.Second
	// statsTimeout is how long takeSamples may wait for the container engine, for all containers together.
	statsTimeout = time.Second
)

// Program describes an attempt whose program is running.
type Program struct {
	Spec      *task.Spec
	Container runtime.Container
	Disk      DiskMeter
}

// DiskMeter reports how much disk space the files of a program use. It is implemented by disk.Manager.
type DiskMeter interface {
	DiskUse(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64)
}

// Containers implements rpc.ContainersServer.
type Containers struct {
	rpc.UnimplementedContainersServer
	running func() (map[task.AttemptID]Program, error)
}

// NewContainers returns a server that lists containers. Its argument is a function that returns the programs that are
// currently running.
func NewContainers(running func() (map[task.AttemptID]Program, error)) *Containers {
	return &Containers{running: running}
}

// sample holds the resource use of a program's container at one moment.
type sample struct {
	runtime.Stats
	spec *task.Spec
	disk *ecsv1.DiskUse
	at   time.Time
}

// List samples the containers twice to find out how much CPU they use. It returns the containers that are running at
// the second sampling.
func (s *Containers) List(ctx context.Context, q *ecsv1.ContainersRequest) (*ecsv1.ContainersAnswer, error) {
	response := new(ecsv1.ContainersAnswer)
	began := time.Now()
	first, err := s.takeSamples(ctx, q.GetOnly())
	if err != nil || len(first) == 0 {
		return response, err
	}
	if err := wait.Sleep(ctx, cpuInterval); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	second, err := s.takeSamples(ctx, q.GetOnly())
	for id, now := range second {
		before, known := first[id]
		if !known {
			// The container did not run yet at the first sampling, so all its CPU time was used since List began.
			before.at = began
		}
		cores := max(0, now.CPU-before.CPU).Seconds() / now.at.Sub(before.at).Seconds()
		response.Containers = append(response.Containers, &ecsv1.RunningContainer{
			Token:       wire.FromAttemptID(id),
			Id:          now.ID,
			Image:       now.spec.Image,
			Pid:         int32(now.PID),
			MilliCpu:    int64(cores * 1000),
			CpuTime:     int64(now.CPU),
			Memory:      now.Memory,
			MemoryLimit: now.spec.Resources.Memory,
			Disk:        now.disk,
		})
	}
	return response, err
}

// takeSamples reads the resource use of all containers. If the parameter "only" names an attempt, it reads just that
// attempt's container. Each call also starts measuring the containers' disk use in the background, so that the next
// call can report a newer value.
func (s *Containers) takeSamples(ctx context.Context, only *ecsv1.Token) (map[task.AttemptID]sample, error) {
	programs, err := s.running()
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	samples := make(map[task.AttemptID]sample)
	for id, p := range programs {
		if only != nil && id != wire.ToAttemptID(only) {
			continue
		}
		used, total := p.Disk.DiskUse(ctx, id)
		disk := &ecsv1.DiskUse{Used: used.Bytes, Inodes: used.Inodes, Total: total}
		samples[id] = sample{at: time.Now(), Stats: p.Container.Stats(ctx), spec: p.Spec, disk: disk}
	}
	return samples, nil
}
