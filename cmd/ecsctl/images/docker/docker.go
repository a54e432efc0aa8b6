// Package docker runs the caller's docker program. Unlike a client of the engine, that program knows the
// caller's contexts and builders, and it may be Podman.
package docker

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/connhelper/commandconn"
	"golang.org/x/sync/errgroup"

	"ecs/proto/api"
)

// endWithin is how long docker may take to clean up after an interruption.
const endWithin = 5 * time.Second

// ErrNoImage means that Docker has no image of a name.
var ErrNoImage = errors.New("your Docker has no such image")

// Program is the path of the docker program.
type Program string

// Find looks for the program in PATH.
func Find() (Program, error) {
	path, err := exec.LookPath("docker")
	if err != nil {
		return "", errors.New("the program docker is not in PATH. Without Docker, prepare a sandbox and save it with `ecsctl commit TASK NAME`, " +
			"or send an archive with `ecsctl images push --input FILE`")
	}
	return Program(path), nil
}

func (p Program) command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, string(p), args...)
	c.WaitDelay = endWithin
	c.Cancel = func() error {
		if c.Process.Signal(os.Interrupt) != nil { // Windows has no such signal
			return c.Process.Kill()
		}
		return nil
	}
	return c
}

// output runs a command that prints little.
func (p Program) output(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	c := p.command(ctx, args...)
	c.Stderr = &stderr
	out, err := c.Output()
	return strings.TrimSpace(string(out)), failure(ctx, err, stderr.String())
}

// failure prefers what docker has said to its exit status.
func failure(ctx context.Context, err error, stderr string) error {
	switch stderr = strings.TrimSpace(stderr); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case stderr != "":
		return fmt.Errorf("docker has failed: %s", stderr)
	}
	return fmt.Errorf("docker has failed: %w", err)
}

func says(err error, phrases ...string) bool {
	return err != nil && slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(strings.ToLower(err.Error()), p) })
}

// Inspect finds an image by its name or id, or returns ErrNoImage.
func (p Program) Inspect(ctx context.Context, name string, flags ...string) (Image, error) {
	out, err := p.output(ctx, slices.Concat([]string{"image", "inspect", "--format", imageFormat}, flags, []string{"--", name})...)
	if says(err, "no such image", "image not known") {
		return Image{}, ErrNoImage
	}
	return parseImage(out), err
}

// Host returns the address of the program's engine, or "" if the program does not tell it.
func (p Program) Host(ctx context.Context) string {
	host, _ := p.output(ctx, "context", "inspect", "--format", "{{.Endpoints.docker.Host}}") // Podman has no contexts
	return host
}

// Dial opens a connection to the API of the program's engine. It uses the transport of the user's Docker context: a
// socket, a named pipe, TLS or SSH. The connection has no deadlines. Closing it ends the child process that relays it.
func (p Program) Dial(ctx context.Context) (net.Conn, error) {
	return commandconn.New(ctx, string(p), "system", "dial-stdio")
}

// MayHave reports whether an image may exist for a platform. The containerd store keeps several platforms
// under one id, and before Docker 28.1 only the image's index shows which.
func (p Program) MayHave(ctx context.Context, image Image, platform string) bool {
	if image.Platform == platform {
		return true
	}
	other, err := p.Inspect(ctx, image.ID, "--platform", platform)
	if says(err, "unknown flag", "requires api version") {
		store, _ := p.output(ctx, "info", "--format", "{{.DriverStatus}}") // Podman lacks this field, and that store
		return strings.Contains(store, "io.containerd.snapshotter")
	}
	return other.Platform == platform
}

// Save calls read with the output of docker save, which it has to read to the end unless it fails.
func (p Program) Save(ctx context.Context, image Image, read func(io.Reader) error) error {
	var stderr bytes.Buffer
	c := p.command(ctx, "save", image.ID)
	c.Stderr = &stderr
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return failure(ctx, err, "")
	}
	unread := read(out)
	more, _ := out.Read(make([]byte, 1))
	_ = out.Close() // ends a docker that is still writing
	if err := c.Wait(); err != nil && (more == 0 || unread == nil) {
		return failure(ctx, err, stderr.String())
	}
	return unread
}

// Build runs docker build with args, and calls use with the image that this very build has made. The image gets the tags meanwhile.
func (p Program) Build(ctx context.Context, tags, args []string, stdin io.Reader, output io.Writer, use func(Image) error) error {
	// Another build may take the caller's tag at any time. A tag of its own finds the image and keeps it from being
	// collected. --iidfile would only do the former, and builders disagree on which digest they write there.
	own := api.StoredImagePrefix + "ecsctl-build:" + strings.ToLower(rand.Text())
	build := []string{"build", "--tag", own}
	if help, _ := p.output(ctx, "build", "--help"); slices.Contains(strings.Fields(help), "--load") { // the build reports any failure
		build = append(build, "--load") // a builder outside of the engine would keep the image to itself
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endWithin)
		defer cancel()
		_, _ = p.output(ctx, "rmi", "--no-prune", own) // a failed build has made no tag
	}()
	c := p.command(ctx, append(build, args...)...)
	c.Stdin, c.Stdout, c.Stderr = stdin, output, output
	if err := c.Run(); err != nil {
		return failure(ctx, err, "")
	}
	var tagging errgroup.Group
	for _, tag := range tags {
		tagging.Go(func() error { return p.tag(ctx, own, tag) })
	}
	image, err := p.Inspect(ctx, own)
	if err != nil {
		return cmp.Or(fmt.Errorf("look for the result of the build: %w", err), tagging.Wait())
	}
	return cmp.Or(use(image), tagging.Wait())
}

// tag gives an image a further name. The containerd store fails if another build sets that name at the same
// moment, and docker build would fail with it. Here the other build simply keeps the name.
func (p Program) tag(ctx context.Context, image, name string) error {
	if _, err := p.output(ctx, "tag", image, name); err != nil && !says(err, "already exists", "not found") {
		return fmt.Errorf("tag the image as %s in Docker: %w", name, err)
	}
	return nil
}
