// Package images builds the images for the tests and the demo in the engine, without a
// registry: a file system is packed as a tar archive and imported as an image with one
// layer.
//
// Ensure is fast if the images exist and are current, so every test that needs one may
// call it.
package images

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
	"ecs/test/harness/lock"
	"ecs/test/harness/programs"
)

// The images. Remove removes all but Demo.
const (
	// Prog contains /prog and /bin/prog (see test/images/prog), but no shell.
	Prog = "ecs-test/prog:1"
	// Entry is like Prog, with its own entry point, user, directory and variables:
	// ENTRYPOINT /prog, CMD echo from cmd, USER nobody, WORKDIR /srv, ENV FROM_IMAGE=yes.
	Entry = "ecs-test/entry:1"
	// Busybox is Debian's static busybox with a link for every applet.
	Busybox = "ecs-test/busybox:1"
	// ShellEntry is like Busybox, with an ENTRYPOINT in shell form that prints "[$1]".
	ShellEntry = "ecs-test/shell-entry:1"
	// Demo has the same content as Busybox, for the demo.
	Demo = "ecs-demo/busybox:1"
)

// Mix are ten images like Busybox, each with a layer of its own.
var Mix = func() (names []string) {
	for i := range 10 {
		names = append(names, fmt.Sprint("ecs-test/mix:", i))
	}
	return names
}()

// contentLabel is the label with a hash of an image's content.
const contentLabel = "ecs.test.content"

// spec describes how an image is built.
type spec struct {
	name    string
	changes []string
	files   func(ctx context.Context) ([]rootfs.Entry, error)
}

// searchPath is the PATH of all images.
const searchPath = "ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

func testSpecs() []spec {
	return []spec{
		{Prog, []string{searchPath}, progFiles},
		{Entry, []string{searchPath, "ENV FROM_IMAGE=yes", `ENTRYPOINT ["/prog"]`, `CMD ["echo","from","cmd"]`,
			"USER nobody", "WORKDIR /srv"}, progFiles},
		busybox(Busybox),
		{ShellEntry, []string{searchPath, `ENTRYPOINT echo "[$1]"`}, busyboxFiles},
	}
}

func busybox(name string) spec {
	return spec{name, []string{searchPath, `CMD ["sh"]`}, busyboxFiles}
}

// Ensure builds the test images that are missing or outdated. Processes that call it at
// the same time on one machine wait for each other.
func Ensure(ctx context.Context, c *client.Client) error { return ensure(ctx, c, testSpecs()) }

// EnsureDemo does the same for the demo's image.
func EnsureDemo(ctx context.Context, c *client.Client) error {
	return ensure(ctx, c, []spec{busybox(Demo)})
}

// EnsureMix does the same for the images of Mix.
func EnsureMix(ctx context.Context, c *client.Client) error {
	var specs []spec
	for _, name := range Mix {
		s := busybox(name)
		s.files = func(ctx context.Context) ([]rootfs.Entry, error) {
			files, err := busyboxFiles(ctx)
			return append(files, rootfs.File("etc/image", 0o644, []byte(name))), err
		}
		specs = append(specs, s)
	}
	return ensure(ctx, c, specs)
}

// Remove removes the test images and the demo's image, if they exist.
func Remove(ctx context.Context, c *client.Client) error {
	for _, name := range append([]string{Prog, Entry, Busybox, ShellEntry, Debian, Large, Node, Science, Sudo, Tree, Web, Fetchers, Clients, Clouds, Demo}, Mix...) {
		_, err := c.ImageRemove(ctx, name, image.RemoveOptions{PruneChildren: true})
		if err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("remove image %s: %w", name, err)
		}
	}
	return nil
}

func ensure(ctx context.Context, c *client.Client, specs []spec) error {
	unlock, err := lock.Take(ctx, "images")
	if err != nil {
		return err
	}
	defer unlock()
	for _, s := range specs {
		if err := build(ctx, c, s); err != nil {
			return fmt.Errorf("build image %s: %w", s.name, err)
		}
	}
	return nil
}

func build(ctx context.Context, c *client.Client, s spec) error {
	files, err := s.files(ctx)
	if err != nil {
		return err
	}
	archive, err := rootfs.Pack(files)
	if err != nil {
		return err
	}
	sum := sha256.New()
	sum.Write(archive)
	fmt.Fprintf(sum, "%q", s.changes)
	content := hex.EncodeToString(sum.Sum(nil))

	old, err := c.ImageInspect(ctx, s.name)
	switch {
	case err == nil && old.Config != nil && old.Config.Labels[contentLabel] == content:
		return nil
	case err != nil && !errdefs.IsNotFound(err):
		return err
	}
	answer, err := c.ImageImport(ctx,
		image.ImportSource{Source: bytes.NewReader(archive), SourceName: "-"}, s.name,
		image.ImportOptions{Changes: append(s.changes, "LABEL "+contentLabel+"="+content), Message: "built for tests"})
	if err != nil {
		return err
	}
	defer answer.Close()
	if _, err := io.Copy(io.Discard, answer); err != nil {
		return err
	}
	if old.ID != "" {
		// The replaced image has lost its name. If a test uses it, it is kept.
		_, _ = c.ImageRemove(ctx, old.ID, image.RemoveOptions{})
	}
	return nil
}

// base returns the files of every image: the usual directories and users.
func base() []rootfs.Entry {
	return []rootfs.Entry{
		rootfs.Dir("bin", 0o755), rootfs.Dir("etc", 0o755), rootfs.Dir("root", 0o700), rootfs.Dir("srv", 0o755), rootfs.Dir("tmp", 0o1777), rootfs.Dir("var", 0o755),
		rootfs.File("etc/passwd", 0o644, []byte("root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n")),
		rootfs.File("etc/group", 0o644, []byte("root:x:0:\nusers:x:100:nobody\nnobody:x:65534:\n")),
	}
}

// ProgBinary returns test/images/prog, compiled. It needs the go command and a working directory inside this
// module, as with go test. The result is kept, because most tests need it and the go command takes a second
// even if nothing has changed.
var ProgBinary = sync.OnceValues(func() ([]byte, error) { return compileProg(context.Background()) })

func progFiles(context.Context) ([]rootfs.Entry, error) {
	binary, err := ProgBinary()
	if err != nil {
		return nil, err
	}
	return append(base(), rootfs.File("bin/prog", 0o755, binary), rootfs.Link("prog", "bin/prog"),
		rootfs.File("bin/plain", 0o644, []byte("not executable\n"))), nil
}

func compileProg(ctx context.Context) ([]byte, error) {
	dir, err := os.MkdirTemp("", "ecs-prog-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := programs.Install(ctx, dir, "ecs/test/images/prog"); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(dir, "prog"))
}

// BusyboxTar returns the files of Busybox.
func BusyboxTar(ctx context.Context) ([]byte, error) {
	files, err := busyboxFiles(ctx)
	if err != nil {
		return nil, err
	}
	return rootfs.Pack(files)
}

// busyboxFiles uses the machine's static busybox, with a link for each applet.
func busyboxFiles(ctx context.Context) ([]rootfs.Entry, error) {
	const hint = "busybox is missing; run: apt-get install -y busybox-static"
	binary, err := os.ReadFile("/bin/busybox")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hint, err)
	}
	list, err := exec.CommandContext(ctx, "/bin/busybox", "--list").Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hint, err)
	}
	files := append(base(), rootfs.File("bin/busybox", 0o755, binary))
	for _, applet := range strings.Fields(string(list)) {
		if applet != "busybox" {
			files = append(files, rootfs.Link("bin/"+applet, "/bin/busybox"))
		}
	}
	return files, nil
}
