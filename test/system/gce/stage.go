package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/docker/client"

	gcefake "ecs/test/fake/gce"
	"ecs/test/fake/gce/machines"
	"ecs/test/harness/machine/container"
	"ecs/test/images"
	"ecs/test/system/gce/life"
)

const (
	project       = "demo-project"
	projectNumber = 123456789012
	region        = "europe-west1"
)

// stage is a fake of a project, with real machines.
type stage struct {
	dir   string
	cloud *machines.Cloud
	fake  *gcefake.Server
}

// newStage starts a fake in which the operator has these roles, or is the owner without any. end has to be called,
// unless there is an error.
func newStage(ctx context.Context, log func(string), roles ...string) (_ *stage, err error) {
	s := &stage{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.end())
		}
	}()
	if s.dir, err = os.MkdirTemp("", "demo-gce-"); err != nil {
		return nil, err
	}
	file, err := saveImages(ctx, s.dir)
	if err != nil {
		return nil, err
	}
	cloud, err := machines.New(ctx, machines.Config{Project: project, ProjectNumber: projectNumber, Images: file, Log: log})
	if err != nil {
		return nil, err
	}
	s.cloud = cloud
	s.fake, err = gcefake.New(gcefake.Config{Project: project, ProjectNumber: projectNumber, OperatorRoles: roles,
		Machines: cloud, Certs: cloud.Certs(), ExternalAddresses: cloud.ExternalAddresses()})
	if err != nil {
		return nil, err
	}
	cloud.Serve(s.fake)
	return s, nil
}

// saveImages gives a file for docker load with the image of the tasks.
func saveImages(ctx context.Context, dir string) (string, error) {
	c, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := images.Ensure(ctx, c); err != nil {
		return "", err
	}
	file := filepath.Join(dir, "images.tar")
	_, err = container.Docker(ctx, "save", "--output", file, images.Busybox)
	return file, err
}

// options are those of a cluster with a network of its own. ECS_GOOGLE_ENDPOINT must name the fake when they are used.
func (s *stage) options(root, dir string, out io.Writer) life.Options {
	return life.Options{Root: root, Dir: dir, Out: out, Timeout: time.Hour, Image: images.Busybox,
		Project: project, Region: region, Spot: true, Explain: s.explain}
}

// check returns what only the fake knows after a life: whether the project is as empty as it was at first, and
// whether Google would have refused a request.
func (s *stage) check() error {
	if wrong := append(s.fake.Leftovers(), s.fake.Violations()...); len(wrong) > 0 {
		return errors.New("the fake has found leftovers or malformed requests:\n" + strings.Join(wrong, "\n"))
	}
	return nil
}

// end removes the machines and all files.
func (s *stage) end() error {
	var errs []error
	if s.fake != nil {
		s.fake.Close()
	}
	if s.cloud != nil {
		errs = append(errs, s.cloud.Close())
	}
	if s.dir != "" {
		errs = append(errs, os.RemoveAll(s.dir))
	}
	return errors.Join(errs...)
}

// explain prints the logs that Google's APIs do not have, after a failure.
func (s *stage) explain(ctx context.Context, c *life.Cluster) {
	c.Say("The log of the load balancer:\n%s", s.cloud.Trouble())
	for _, i := range s.fake.Instances() {
		if m := s.cloud.Machine(i.Name); m != nil {
			out, err := m.Run(ctx, "journalctl --no-pager --lines 30 --identifier google_metadata_script_runner; "+
				"journalctl --no-pager --lines 50 --unit 'ecs-*'")
			c.Say("The log of %s (%v):\n%s", i.Name, err, out)
		}
	}
}
