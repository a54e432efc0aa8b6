package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"

	"ecs/agent/runtime/direct"
	"ecs/internal/task"
)

const (
	// templatePrefix is the prefix of the task id in a template's token.
	templatePrefix = "template-"
	// A template that no container uses is removed after templateIdle, or if there are maxIdleTemplates
	// that were used later.
	templateIdle     = 5 * time.Minute
	maxIdleTemplates = 16
)

func isTemplateAttemptID(t task.AttemptID) bool {
	return t.Attempt == 0 && strings.HasPrefix(string(t.Task), templatePrefix)
}

// template is a container of the engine in which no program runs. Containers of its shape that are started
// directly copy its configuration and use its layers. It keeps running, because `docker system prune` removes
// stopped containers and then their images.
type template struct {
	shape     task.Shape
	attemptID task.AttemptID
	ready     chan struct{} // closed when the next fields are set

	*direct.Template
	original   *attempt // nil if it could not be made
	stopSignal string   // of the image
	err        error

	// With templates.mu.
	users   int
	used    time.Time
	retired bool // new containers don't use it: it has failed or ended
}

// templates are those that this process has made. The zero value has none.
type templates struct {
	mu     sync.Mutex
	all    []*template
	usedBy map[string]*template // by the id of a container
}

// use returns the template for a container. If it is new, the caller has to make it, and counts as another
// user, with the task of the template's token as its id.
func (ts *templates) use(s task.Shape, id string) (t *template, isNew bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.usedBy == nil {
		ts.usedBy = map[string]*template{}
	}
	if i := slices.IndexFunc(ts.all, func(t *template) bool { return t.shape == s && !t.retired }); i >= 0 {
		t = ts.all[i]
	} else {
		name := templatePrefix + strings.ToLower(rand.Text())
		t, isNew = &template{shape: s, attemptID: task.AttemptID{Task: task.ID(name)}, ready: make(chan struct{}), users: 1}, true
		ts.all, ts.usedBy[name] = append(ts.all, t), t
	}
	t.users++
	ts.usedBy[id] = t
	return t, isNew
}

// release ends a container's use of its template. It is idempotent.
func (ts *templates) release(id string) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.usedBy[id]; t != nil {
		delete(ts.usedBy, id)
		t.users, t.used = t.users-1, time.Now()
	}
}

func (ts *templates) retire(t *template) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.retired = true
}

// has reports whether this process has the template of a token.
func (ts *templates) has(tok task.AttemptID) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return slices.ContainsFunc(ts.all, func(t *template) bool { return t.attemptID == tok })
}

// takeUnused forgets and returns the templates without users that are due, or for which also is true.
func (ts *templates) takeUnused(also func(*template) bool) (taken []*template) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	slices.SortFunc(ts.all, func(a, b *template) int { return b.used.Compare(a.used) })
	idle := 0
	ts.all = slices.DeleteFunc(ts.all, func(t *template) bool {
		if t.users > 0 {
			return false
		}
		if !t.retired && idle < maxIdleTemplates && time.Since(t.used) < templateIdle && (also == nil || !also(t)) {
			idle++
			return false
		}
		taken = append(taken, t)
		return true
	})
	return taken
}

// useTemplate returns the template of a shape, and makes it if necessary. templates.release must follow unless
// there is an error.
func (r *Runtime) useTemplate(ctx context.Context, s task.Shape, id string) (*template, error) {
	t, isNew := r.templates.use(s, id)
	if isNew { // others may wait for it too, so it does not end with ctx
		r.tasks.Go(func() {
			t.err = r.makeTemplate(r.life, t)
			if errors.As(t.err, new(direct.Unsupported)) {
				r.log.Info("containers of this image can't be started directly, so the engine starts them", "image", s.Image, "why", t.err)
			} else if t.err != nil {
				r.templates.retire(t)
			}
			r.templates.release(string(t.attemptID.Task))
			close(t.ready)
			r.dropTemplates(r.life, nil)
		})
	}
	var err error
	select {
	case <-t.ready:
		err = t.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		r.templates.release(id)
		return nil, err
	}
	return t, nil
}

func (r *Runtime) makeTemplate(ctx context.Context, t *template) error {
	engine, err := r.info(ctx)
	if err != nil {
		return err
	}
	c, err := r.build(ctx, t.attemptID, t.shape)
	if err != nil {
		return err
	}
	t.original = c
	if _, err := c.startContainer(ctx, false); err != nil {
		return fmt.Errorf("start a template: %w", err)
	}
	c.backend().watch()
	c.spawn(func() { // an engine that starts again may have other settings
		<-c.exits
		r.templates.retire(t)
	})
	image, err := r.imageConfig(ctx, t.shape.Image)
	if err != nil {
		return err
	}
	state, err := c.backend().state(ctx)
	if err != nil {
		return err
	}
	t.stopSignal = image.stopSignal
	t.Template, err = direct.Learn(state.Pid, filepath.Join(engine.DockerRootDir, engine.Driver))
	if err == nil && !t.Fits(filepath.Join(r.directDir(engine.Info), filepath.Base(c.dir.path))) {
		return direct.Unsupported("the image has too many layers")
	}
	return err
}

// dropTemplates removes what takeUnused returns. After a failure Reap does.
func (r *Runtime) dropTemplates(ctx context.Context, also func(*template) bool) {
	for _, t := range r.templates.takeUnused(also) {
		if t.original == nil {
			continue
		}
		if err := t.original.Remove(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("could not remove a template", "container", short(t.original.id), "err", err)
		}
	}
}

// dropTemplatesOf removes the unused templates of an image, so that the image can be removed.
func (r *Runtime) dropTemplatesOf(ctx context.Context, image string) {
	r.dropTemplates(ctx, func(t *template) bool { return t.shape.Image == image })
}

// neededTemplates returns whether this process has a template, or a container of an earlier one uses it.
func (r *Runtime) neededTemplates(keep func(task.AttemptID) bool) func(task.AttemptID) bool {
	recorded := sync.OnceValue(func() map[string]bool { return r.dirs.templates(keep) })
	return func(t task.AttemptID) bool {
		return r.templates.has(t) || recorded() == nil || recorded()[string(t.Task)]
	}
}

// reapTemplates removes templates that are not needed, and starts needed ones again that ended with the engine.
func (r *Runtime) reapTemplates(ctx context.Context, found []container.Summary, needed func(task.AttemptID) bool) (err error) {
	for _, c := range found {
		switch t, _ := attemptIDOf(c.Labels); {
		case !needed(t):
			err = errors.Join(err, r.remove(ctx, c.ID))
		case c.State == container.StateExited:
			if err := r.client.ContainerStart(ctx, c.ID, container.StartOptions{}); err != nil {
				r.log.Warn("could not start a template again", "container", short(c.ID), "err", err)
			}
		}
	}
	return err
}
