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
	// measureFor is how long the use of CPU is measured, as in `docker stats`. It spans many of the
	// periods in which the kernel enforces a limit.
	measureFor = time.Second
	// statsWithin is how long one look at all containers may wait for the engine.
	statsWithin = time.Second
)

// Program is an attempt whose program runs.
type Program struct {
	Spec      *task.Spec
	Container runtime.Container
	Disk      DiskMeter
}

// DiskMeter knows the size of the files of programs; see health.Monitor.
type DiskMeter interface {
	DiskUse(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64)
}

// Containers implements rpc.ContainersServer.
type Containers struct {
	rpc.UnimplementedContainersServer
	running func() (map[task.AttemptID]Program, error)
}

// NewContainers serves the containers of the programs that running returns.
func NewContainers(running func() (map[task.AttemptID]Program, error)) *Containers {
	return &Containers{running: running}
}

// sample is what a program's container has used until some moment.
type sample struct {
	runtime.Stats
	spec *task.Spec
	disk *ecsv1.DiskUse
	at   time.Time
}

// List looks at the containers twice, to find out how much CPU they use. It returns those that run
// the second time.
func (s *Containers) List(ctx context.Context, q *ecsv1.ContainersRequest) (*ecsv1.ContainersAnswer, error) {
	answer, began := new(ecsv1.ContainersAnswer), time.Now()
	first, err := s.look(ctx, q.GetOnly())
	if err != nil || len(first) == 0 {
		return answer, err
	}
	if err := wait.Sleep(ctx, measureFor); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	second, err := s.look(ctx, q.GetOnly())
	for id, now := range second {
		before, known := first[id]
		if !known { // it has started meanwhile
			before.at = began
		}
		cores := max(0, now.CPU-before.CPU).Seconds() / now.at.Sub(before.at).Seconds()
		answer.Containers = append(answer.Containers, &ecsv1.RunningContainer{Token: wire.FromAttemptID(id), Id: now.ID, Image: now.spec.Image,
			Pid: int32(now.PID), MilliCpu: int64(cores * 1000), CpuTime: int64(now.CPU), Memory: now.Memory, MemoryLimit: now.spec.Resources.Memory, Disk: now.disk})
	}
	return answer, err
}

// look samples all containers, or only one. Their files are counted between two looks.
func (s *Containers) look(ctx context.Context, only *ecsv1.Token) (map[task.AttemptID]sample, error) {
	programs, err := s.running()
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, statsWithin)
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
