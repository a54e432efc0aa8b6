package mcp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/proto/api"
)

// cleanUpWithin is how long the cluster may take to end a sandbox or a command.
const cleanUpWithin = 5 * time.Second

// longestWait is how long a call waits for something. It leaves time to fetch output or to clean up.
func (p policy) longestWait() time.Duration {
	return p.answerWithin - min(cleanUpWithin, p.answerWithin/2)
}

// instructions tells the assistant what it may do.
func (p policy) instructions() string {
	images := "Name any Docker image, such as python:3.13, or one that the user has stored in the cluster, as ecs.internal/NAME:TAG."
	if len(p.images) > 0 {
		images = "The allowed images are " + strings.Join(p.images, ", ") + "; the first is the default."
	}
	return fmt.Sprintf("These tools run commands in Linux containers on a cluster, apart from the user's machine and its files. %s %s "+
		"Each container has %s of memory. A sandbox that is not used for %s is paused, or ends if it cannot be saved.",
		images, p.provisions(), p.task.Resources.Memory, api.Duration(p.idle))
}

// provisions tells the assistant what its containers have besides their image.
func (p policy) provisions() string {
	return p.reach() + p.secrets.instructions() + p.datasetInstructions() + p.gpuInstructions()
}

// request returns the task for a container, or says why the user does not allow it.
func (p policy) request(wanted container) (api.TaskRequest, error) {
	r, image, network := p.task, wanted.Image, wanted.Network
	r.Image, r.Network, r.Secrets = image, "none", p.secrets.of(network)
	r.Resources.GPUs = wanted.GPUs
	switch {
	case wanted.GPUs != 0 && p.gpus == 0:
		return r, errors.New("the user has not allowed GPUs; " + withoutGPUs)
	case wanted.GPUs < 0 || wanted.GPUs > p.gpus:
		return r, fmt.Errorf("the user allows gpus from 0 to %d for each container", p.gpus)
	case network && !p.network:
		return r, errors.New("the user has not allowed a network; " + withoutNetwork)
	case image == "" && len(p.images) == 0:
		return r, errors.New("a new container needs an image, such as python:3.13")
	case image == "":
		r.Image = p.images[0]
	case len(p.images) > 0 && !slices.Contains(p.images, image):
		return r, fmt.Errorf("the user allows only these images: %s", strings.Join(p.images, ", "))
	}
	if network && len(p.hosts) > 0 {
		r.Network, r.AllowHosts = "hosts", p.hosts
	} else if network {
		r.Network = "egress"
	}
	return r, nil
}

// sandboxes are the containers that this server has opened. Tools reach the cluster only through it.
type sandboxes struct {
	client *api.Client
	policy policy

	mu      sync.Mutex
	byID    map[string]*sandbox
	opening int
}

func newSandboxes(client *api.Client, p policy) *sandboxes {
	return &sandboxes{client: client, policy: p, byID: map[string]*sandbox{}}
}

// open returns a container for which the cluster has or expects capacity. It may not have started yet. The files
// of a temporary container are never saved.
func (s *sandboxes) open(ctx context.Context, wanted container, temporary bool) (*sandbox, error) {
	r, err := s.policy.request(wanted)
	if err != nil {
		return nil, err
	}
	if temporary {
		r.OnDeadline = api.OnDeadlineEnd
	} else if s.policy.saveEvery > 0 {
		r.SaveEvery = new(api.Duration(s.policy.saveEvery))
	}
	return s.add(func() (*sandbox, error) { return s.place(ctx, r) })
}

// add calls create if the user allows another container, and keeps its result.
func (s *sandboxes) add(create func() (*sandbox, error)) (*sandbox, error) {
	if err := s.reserve(); err != nil {
		return nil, err
	}
	box, err := create()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opening--
	if err == nil {
		s.byID[box.ID()] = box
	}
	return box, err
}

// reserve counts a container that is about to be opened.
func (s *sandboxes) reserve() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byID)+s.opening >= s.policy.most {
		return fmt.Errorf("the user allows %d containers at once; wait for a running command, or close one of these sandboxes: %s", s.policy.most, s.ids())
	}
	s.opening++
	return nil
}

func (s *sandboxes) place(ctx context.Context, r api.TaskRequest) (*sandbox, error) {
	ctx, cancel := context.WithTimeout(ctx, s.policy.longestWait())
	defer cancel()
	box, err := submit(ctx, s.client, r, s.policy.idle)
	if r.SaveEvery != nil && !s.policy.mustSave && cannotSave(err) {
		r.SaveEvery = nil
		box, err = submit(ctx, s.client, r, s.policy.idle)
	}
	if err != nil {
		return nil, err
	}
	if err := box.awaitNode(ctx); err != nil {
		_, errEnd := box.end(ctx)
		return nil, errors.Join(err, errEnd)
	}
	return box, nil
}

// use calls do with a sandbox that this server has opened, which lives for at least need and then for the idle time.
func (s *sandboxes) use(ctx context.Context, id string, need time.Duration, do func(*api.Sandbox) error) error {
	box, err := s.find(id)
	if err != nil {
		return err
	}
	if err = box.prepare(ctx, need); err == nil {
		err = do(box.Sandbox)
	}
	if hasEnded(err) {
		s.forget(id)
		return fmt.Errorf("%w; its files are gone, so open a new sandbox", err)
	}
	return err
}

func hasEnded(err error) bool { return errors.Is(err, &api.Problem{Code: api.CodeNotRunning}) }

var errNoSandbox = errors.New("this server has no open sandbox with that id")

func (s *sandboxes) find(id string) (*sandbox, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if box, ok := s.byID[id]; ok {
		return box, nil
	}
	return nil, fmt.Errorf("%w; call open_sandbox, or use one of these: %s", errNoSandbox, s.ids())
}

// ids names the open sandboxes. The caller holds the lock.
func (s *sandboxes) ids() string {
	return "[" + strings.Join(slices.Sorted(maps.Keys(s.byID)), ", ") + "]"
}

func (s *sandboxes) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

// close calls sandbox.end and forgets the sandbox, even if ctx has ended.
func (s *sandboxes) close(ctx context.Context, id string) (note string, _ error) {
	box, err := s.find(id)
	if err != nil {
		return "", err
	}
	if note, err = box.end(ctx); err == nil {
		s.forget(id)
	}
	return note, err
}

// closeAll calls sandbox.end for all sandboxes, even if ctx has ended. It returns a note for each kept one.
func (s *sandboxes) closeAll(ctx context.Context) (notes []string, _ error) {
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.byID))
	s.mu.Unlock()
	notes = make([]string, len(all))
	failures := make([]error, len(all))
	var closing sync.WaitGroup
	for i, box := range all {
		closing.Go(func() { notes[i], failures[i] = box.end(ctx) })
	}
	closing.Wait()
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" }), errors.Join(failures...)
}
