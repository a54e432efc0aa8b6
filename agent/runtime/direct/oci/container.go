package oci

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
)

const (
	// plainParent holds the cgroup of a container, unless its parentFile names another parent.
	plainParent = "/ecs"
	parentFile  = "cgroup-parent"
	pidFile     = "pid"
)

// Container is one container. Its methods are safe for concurrent use, but Remove must not be called
// during Start.
type Container struct {
	dir       string
	parent    string     // of its cgroup; empty: plainParent
	reference *Reference // nil unless this process has created it
	image     Image      // the same
	settings  Init       // the same
	limits    Limits     // the same

	mu   sync.Mutex
	root *os.File // its root file system; nil: not mounted by this process
	init *process // nil: not started, or not known to this process
}

// Init holds the settings of ecs-init that differ from one container to the next.
type Init struct {
	Dir   string // mounted at initwire.Dir
	Nonce string
}

// Create makes a container without starting it. The last element of dir, a new directory, is its id, which no
// other container of the machine may have.
func (t *Reference) Create(dir string, image Image, in Init, limits Limits) (*Container, error) {
	c := &Container{dir: dir, reference: t, image: image, settings: in, limits: limits, parent: t.config.parent}
	if c.parent == "" {
		var err error
		if c.parent, err = cgroupParent(); err != nil {
			return nil, err
		}
	}
	layers, err := json.Marshal(image.Layers)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	upper := c.path(upperDir)
	err = errors.Join(os.Mkdir(c.path(rootDir), 0o700), os.Mkdir(c.path(workDir), 0o700), os.Mkdir(upper, 0o700),
		os.Chown(upper, int(t.root.Uid), int(t.root.Gid)), unix.Chmod(upper, t.root.Mode&0o7777),
		os.WriteFile(c.path(layersFile), layers, 0o600))
	for name, text := range t.Files {
		err = errors.Join(err, c.AppendTo(name, text))
	}
	if err == nil && c.parent != plainParent {
		err = os.WriteFile(c.path(parentFile), []byte(c.parent), 0o600)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return c, nil
}

// At returns the container with that directory, which an earlier process may have made. Close or Remove
// must follow.
func At(dir string) *Container {
	parent, _ := os.ReadFile(filepath.Join(dir, parentFile)) // most have none
	c := &Container{dir: dir, parent: string(parent)}
	c.init = findProcess(c.path(pidFile), c.cgroupPath())
	return c
}

// ID returns the container's id. The path of its cgroup contains it.
func (c *Container) ID() string { return filepath.Base(c.dir) }

// Dir returns the container's directory.
func (c *Container) Dir() string { return c.dir }

// Cgroup returns the directory of the container's cgroup.
func (c *Container) Cgroup() string { return cgroup.At(c.cgroupPath()) }

// PID returns the id of the container's first process, or 0 if it is not known.
func (c *Container) PID() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.init == nil {
		return 0
	}
	return c.init.pid
}

// AppendTo adds text to the container's copy of one of Reference.Files.
func (c *Container) AppendTo(name, text string) error {
	f, err := os.OpenFile(c.path(filepath.Base(name)), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Chmod(0o644), f.Close()) // every user of the container reads it, whatever the agent's umask is
}

// Exists reports whether the container was not removed.
func (c *Container) Exists() bool {
	_, err := os.Stat(c.dir)
	return !errors.Is(err, fs.ErrNotExist)
}

func (c *Container) path(name string) string { return filepath.Join(c.dir, name) }
func (c *Container) cgroupPath() string      { return filepath.Join(cmp.Or(c.parent, plainParent), c.ID()) }
func (c *Container) state() string           { return filepath.Join(filepath.Dir(c.dir), stateDir) }

// Wait waits for the end of the first process, and returns its exit code. That is 128 plus the signal's number
// after a signal, and Unknown if another process started it. Wait fails if ctx ends or the container is closed.
func (c *Container) Wait(ctx context.Context) (code int, err error) {
	c.mu.Lock()
	init := c.init
	c.mu.Unlock()
	if init == nil {
		return Unknown, nil
	}
	return init.wait(ctx)
}

// Kill kills all processes of the container and waits until they have ended.
func (c *Container) Kill(ctx context.Context) error {
	return cgroup.Kill(ctx, c.Cgroup())
}

// Remove removes a container in any state, also after a reboot. It is idempotent. The directory is removed
// last, because a later process needs it to find everything else.
func (c *Container) Remove(ctx context.Context) error {
	// A start that was cut off leaves processes whose parent is this one.
	var orphans []*process
	if pids, _ := cgroup.Pids(c.Cgroup()); len(pids) > 0 {
		orphans = childrenAmong(pids)
	}
	err := cgroup.Remove(ctx, c.cgroupPath())
	if err == nil {
		_, err = c.Wait(ctx)
	}
	for _, p := range orphans {
		if err == nil {
			_, err = p.wait(ctx)
		}
		p.close()
	}
	if c.reference != nil {
		CollectOrphans()
	}
	if err == nil {
		c.Close()
		err = os.RemoveAll(filepath.Join(c.state(), c.ID())) // on disk if an earlier release has started it
	}
	if err == nil {
		err = removeTree(ctx, c.dir)
	}
	if err != nil {
		return fmt.Errorf("remove container %s: %w", c.ID(), err)
	}
	return nil
}

// Close closes the files that this process holds for the container. The container keeps running.
func (c *Container) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.root != nil {
		c.root.Close()
	}
	if c.init != nil {
		c.init.close()
	}
	c.root, c.init = nil, nil
}
