// Command image writes the container images of ecs-control and ecsctl as archives that
// `docker load` takes. It asks no engine and no registry.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"ecs/ops/package/rootfs"
)

const (
	// user is the uid of the control node, which also owns its new volumes.
	user = 65532
	// authorities is where Debian and Ubuntu keep the public certificate authorities.
	authorities = "/etc/ssl/certs/ca-certificates.crt"
)

func main() {
	version := flag.String("version", "", "the `version` of the programs")
	arch := flag.String("arch", "", "their `architecture`")
	root := flag.String("root", "", "the `directory` that ops/package/install has installed them into, for PREFIX=/usr")
	to := flag.String("to", ".", "the `directory` for the archives")
	flag.Parse()
	if err := run(*version, *arch, *root, *to); err != nil {
		fmt.Fprintln(os.Stderr, "make images:", err)
		os.Exit(1)
	}
}

func run(version, arch, root, to string) error {
	common, err := commonFiles(root)
	if err != nil {
		return err
	}
	control, err := controlFiles(root)
	if err != nil {
		return err
	}
	images := map[string]image{
		"ecsctl": {files: common, config: v1.Config{Entrypoint: []string{"/usr/bin/ecsctl"}}},
		"ecs-control": {files: append(common, control...), config: v1.Config{
			User:       fmt.Sprint(user),
			Entrypoint: []string{"/usr/bin/ecs-control", "--config", "/etc/ecs/control.yaml", "--await-join"},
			Env:        []string{"LOGS_DIRECTORY=/var/log/ecs"}, // This turns the audit log on, as systemd does.
			Volumes:    map[string]struct{}{"/etc/ecs": {}, "/var/lib/ecs/control": {}, "/var/log/ecs": {}},
			ExposedPorts: map[string]struct{}{"7448/tcp": {}, "7449/tcp": {}, "7946/tcp": {}, "7946/udp": {}, "8080/tcp": {},
				"8448/tcp": {}},
		}},
	}
	for called, img := range images {
		file := filepath.Join(to, fmt.Sprintf("%s-image_%s_%s.tar", called, version, arch))
		// A version may contain + and ~, which a tag must not.
		if err := img.write(file, called+":"+strings.NewReplacer("+", "-", "~", "-").Replace(version), arch); err != nil {
			return fmt.Errorf("%s: %w", called, err)
		}
	}
	return nil
}

// commonFiles are those of both images. ecsctl is in that of the control node, too: it
// makes a cluster, or joins one, through the daemon's socket.
func commonFiles(root string) ([]rootfs.Entry, error) {
	ecsctl, err := os.ReadFile(filepath.Join(root, "usr/bin/ecsctl"))
	if err != nil {
		return nil, err
	}
	public, err := os.ReadFile(authorities)
	if err != nil {
		return nil, fmt.Errorf("read the public certificate authorities; run: apt-get install -y ca-certificates: %w", err)
	}
	return []rootfs.Entry{
		rootfs.Dir("etc", 0o755), rootfs.Dir("tmp", 0o1777), rootfs.Dir("usr", 0o755), rootfs.Dir("usr/bin", 0o755),
		rootfs.File("etc/passwd", 0o644, fmt.Appendf(nil, "root:x:0:0:root:/:/bin/false\necs:x:%d:%[1]d:ECS control node:/var/lib/ecs:/bin/false\n", user)),
		rootfs.File("etc/group", 0o644, fmt.Appendf(nil, "root:x:0:\necs:x:%d:\n", user)),
		rootfs.Dir("etc/ssl", 0o755), rootfs.Dir("etc/ssl/certs", 0o755), rootfs.File(authorities[1:], 0o644, public),
		rootfs.File("usr/bin/ecsctl", 0o755, ecsctl),
	}, nil
}

func controlFiles(root string) ([]rootfs.Entry, error) {
	program, err := os.ReadFile(filepath.Join(root, "usr/bin/ecs-control"))
	settings, err2 := os.ReadFile(filepath.Join(root, "etc/ecs/control.yaml"))
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	return []rootfs.Entry{
		rootfs.File("usr/bin/ecs-control", 0o755, program),
		rootfs.Dir("etc/ecs", 0o755), rootfs.File("etc/ecs/control.yaml", 0o644, settings),
		rootfs.Dir("var", 0o755), rootfs.Dir("var/lib", 0o755), rootfs.Dir("var/lib/ecs", 0o755),
		rootfs.Dir("var/lib/ecs/control", 0o700).Of(user),
		rootfs.Dir("var/log", 0o755), rootfs.Dir("var/log/ecs", 0o700).Of(user),
	}, nil
}

type image struct {
	files  []rootfs.Entry
	config v1.Config
}

// write makes the image for an architecture and writes it to a file.
func (img image) write(file, tag, arch string) error {
	archive, err := rootfs.Pack(img.files)
	if err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil })
	if err != nil {
		return err
	}
	built, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		return err
	}
	config, err := built.ConfigFile()
	if err != nil {
		return err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Config = "linux", arch, img.config
	config.Config.Env = append([]string{"PATH=/usr/bin"}, img.config.Env...)
	if built, err = mutate.ConfigFile(built, config); err != nil {
		return err
	}
	ref, err := name.NewTag(tag)
	if err != nil {
		return err
	}
	return tarball.WriteToFile(file, ref, built)
}
