package templates

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"ecs/control/sandbox/tunnel"
	"ecs/control/store/images"
	"ecs/internal/lazy"
	"ecs/internal/sandbox"
	"ecs/proto/api"
)

// maxVariables limits the variables that the steps of a build set, in bytes.
const maxVariables = 128 << 10

// work is a job in progress. Only its log is used by more than one goroutine.
type work struct {
	*Job
	client    sandbox.Client
	dialer    *tunnel.Dialer
	committer *images.Committer
	log       buildLog
	step      string // the current step, as clients name it
	commands  int    // how many have been started

	// These apply to the next step, and in the end to the template.
	shell   string
	user    string // if empty, the base image's user
	workdir string
	env     []string
}

// build runs all steps, and returns the digest of an image that has no name yet.
func (w *work) build(ctx context.Context) (digest string, err error) {
	spec := &w.Task.Spec
	w.log.say("Starting the sandbox %s from %s, with %s of memory and the network %s.", w.Task.ID, spec.Image, api.Size(spec.Resources.Memory), spec.Network)
	if err := w.begin(ctx); err != nil {
		return "", fmt.Errorf("the base image %s cannot be used: %w", spec.Image, plainly(err))
	}
	for i, s := range w.Recipe.Steps {
		w.step = strconv.Itoa(i + 1)
		w.log.say("[%d/%d] %s", i+1, len(w.Recipe.Steps), s)
		if err := w.do(ctx, s); err != nil {
			return "", fmt.Errorf("step %d (%s) has failed: %w", i+1, s, plainly(err))
		}
	}
	w.step = finalStep
	script := w.startScript()
	if digest, err = w.save(ctx, script); err != nil {
		return "", fmt.Errorf("the template could not be saved: %w", plainly(err))
	}
	if w.Recipe.Start != "" && w.Recipe.Ready == fixedWait {
		digest, err = w.awaitServer(ctx, digest, script)
		return digest, plainly(err)
	}
	return digest, plainly(w.tryStart(ctx, script))
}

// begin waits for the sandbox, finds its defaults, and adds E2B's user.
func (w *work) begin(ctx context.Context) error {
	if _, err := w.dialer.AwaitRunning(ctx, w.Task); err != nil {
		return err
	}
	found, err := w.ask(ctx, `[ -x `+bash+` ] && printf bash; printf ':%s' "$PWD"`)
	if err != nil {
		return err
	}
	if err := w.run(ctx, addingUser(w.Task)); err != nil {
		return err
	}
	shell, workdir, _ := strings.Cut(found, ":")
	if w.shell, w.workdir = plainShell, path.Join("/", workdir); shell != "" {
		w.shell = bash
	}
	if w.Recipe.AsUser {
		w.user, w.workdir, w.env = sandbox.E2BUser, sandbox.E2BHome, []string{OwnHome}
	} else if w.workdir == "/" && !w.Recipe.KeepWorkdir {
		return w.setWorkdir(ctx, sandbox.E2BHome)
	}
	return nil
}

func (w *work) do(ctx context.Context, s Step) error {
	switch s.Type {
	case "RUN":
		cmd := w.asStep(w.loginShell(s.arg(0)))
		cmd.User = cmp.Or(s.arg(1), cmd.User)
		return w.run(ctx, cmd)
	case "COPY":
		return w.copy(ctx, s)
	case "ENV":
		return w.setVariables(ctx, s.Args)
	case "WORKDIR":
		return w.setWorkdir(ctx, s.arg(0))
	}
	return w.setUser(ctx, s.arg(0))
}

// setVariables expands all values with the variables from before the step, as Docker does.
func (w *work) setVariables(ctx context.Context, pairs []string) error {
	const overhead = 64 // charged for each variable, so that maxVariables also limits the number of variables
	env := slices.Clone(w.env)
	for pair := range slices.Chunk(pairs, 2) {
		value, err := w.expand(ctx, pair[1])
		if err != nil {
			return err
		}
		prefix, size := pair[0]+"=", 0
		env = append(slices.DeleteFunc(env, func(old string) bool { return strings.HasPrefix(old, prefix) }), prefix+value)
		for _, variable := range env {
			size += len(variable) + overhead
		}
		if size > maxVariables {
			return failure("the variables need more than %s, which is the limit: put large values into files", api.Size(maxVariables))
		}
	}
	w.env = env
	return nil
}

func (w *work) setWorkdir(ctx context.Context, text string) error {
	dir, err := w.expand(ctx, text)
	if err != nil {
		return err
	}
	dir = w.absolute(dir)
	owner, err := w.numericOwner(ctx, w.user)
	if err != nil {
		return err
	}
	w.workdir = dir
	return w.makeDir(ctx, dir, owner)
}

func (w *work) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(w.workdir, name)
}

var userName = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_.-]{0,31}$`)

// setUser also creates a user that does not exist, as E2B does.
func (w *work) setUser(ctx context.Context, text string) (err error) {
	if w.user, err = w.expand(ctx, text); err != nil {
		return err
	}
	if name, _, _ := strings.Cut(w.user, ":"); userName().MatchString(name) {
		if err := w.run(ctx, asRoot(addUserScript, name)); err != nil {
			return err
		}
	}
	_, err = w.numericOwner(ctx, w.user) // so that no template gets a user with which it could not start
	return err
}

// save stores the files of the sandbox, with the settings that the steps have made.
func (w *work) save(ctx context.Context, script string) (digest string, err error) {
	w.log.say("Saving the files.")
	now, err := w.dialer.AwaitRunning(ctx, w.Task)
	if err != nil {
		return "", err
	}
	t := *now
	t.Spec.User, t.Spec.Workdir, t.Spec.Env = w.user, w.workdir, w.env
	if script != "" {
		t.Spec.Env = slices.Concat(w.env, sandbox.OnStart(script).Env)
	}
	err = images.Retry(func() error {
		stored, err := w.committer.Save(ctx, &t)
		digest = stored.Digest
		return err
	})
	return digest, err
}
