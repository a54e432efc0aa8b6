package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"ecs/proto/api"
	"ecs/test/bench/placement"
	"ecs/test/images"
)

const (
	changedFile, changedMiB = "/changes", 10
	forks                   = 20
	pausedSandboxes         = 10_000
	// mostPauseRounds limits -rounds in the part pause, in which a round takes seconds.
	mostPauseRounds = 15
)

// writeChanges writes random bytes, so that nothing can be compressed or shared with an earlier round.
var writeChanges = []string{"dd", "if=/dev/urandom", "of=" + changedFile, "bs=1M", fmt.Sprint("count=", changedMiB)}

// pauses is the result of the part pause.
type pauses struct {
	Runtime string `json:"runtime"`
	// First is like Resume, but the cluster also has to store the sandbox's image.
	First  besideDocker `json:"first_pause_and_resume"`
	Resume besideDocker `json:"pause_and_resume"`
	Forks  besideDocker `json:"forks"`
	// These are the placements per second without and with paused sandboxes.
	Placements       float64 `json:"placements_per_s"`
	PlacementsBeside float64 `json:"placements_per_s_beside_paused"`
}

// besideDocker has the median times of the same work with ECS and with the docker command.
type besideDocker struct {
	ECS    float64 `json:"ecs_p50_ms"`
	Docker float64 `json:"docker_p50_ms"`
	Rounds int     `json:"rounds"`
}

// measurePauses compares pauses and forks with Docker's commit, on one agent of a new installation.
func measurePauses(ctx context.Context, o options, engine *client.Client) (*pauses, error) {
	found := &pauses{}
	if err := withCluster(ctx, engine, o.installation(), func(c *cluster) error { return found.compare(ctx, c, min(o.rounds, mostPauseRounds)) }); err != nil {
		return nil, err
	}
	return found, found.place()
}

func (p *pauses) compare(ctx context.Context, c *cluster, rounds int) (err error) {
	if p.Runtime, err = c.runtime(ctx); err != nil {
		return err
	}
	if p.First, p.Resume, err = c.firstAndLaterPauses(ctx, rounds); err != nil {
		return err
	}
	s, fewer := &changedSandbox{api: c.api}, max(1, rounds/5)
	p.Forks, err = c.besideCommit(ctx, way{name: "fork", ready: s.open, do: s.fork, after: s.close}, forks, fewer)
	return err
}

// firstAndLaterPauses measures the first pause and resume of an image, and then later ones.
func (c *cluster) firstAndLaterPauses(ctx context.Context, rounds int) (first, later besideDocker, err error) {
	s := &changedSandbox{api: c.api}
	// This sandbox stays, so the cluster keeps its image for the later ones.
	if first, err = c.besideCommit(ctx, way{name: "the first pause", ready: s.open, do: s.pauseAndResume}, 1, 1); err == nil {
		later, err = c.besideCommit(ctx, way{name: "pause and resume", ready: s.open, do: s.pauseAndResume, after: s.close}, 1, rounds)
	}
	return first, later, err
}

// besideCommit lets a way of ECS take turns with a commit from which Docker starts a number of containers.
func (c *cluster) besideCommit(ctx context.Context, ecs way, containers, rounds int) (besideDocker, error) {
	d := &changedContainer{detached: detached{engine: c.engine}, copies: containers}
	rows, err := oneAtATime(ctx, []way{ecs, {name: "docker commit", ready: d.open, do: d.commitAndRun, after: d.close}}, 0, rounds)
	if err != nil {
		return besideDocker{}, errors.Join(err, d.close(ctx))
	}
	return besideDocker{ECS: rows[0].P50, Docker: rows[1].P50, Rounds: rounds}, nil
}

// place measures placement without and with paused sandboxes.
func (p *pauses) place() error {
	without := placement.Load{Nodes: 100, Tasks: 100_000, Owners: 1}
	with := without
	with.Paused = pausedSandboxes
	results, err := placement.Run(without, with)
	if err != nil {
		return fmt.Errorf("place tasks: %w", err)
	}
	p.Placements, p.PlacementsBeside = results[0].Rate(), results[1].Rate()
	return nil
}

func (p *pauses) print(w *strings.Builder) {
	fmt.Fprintf(w, "sandboxes with %d MiB of changes (%s), beside docker commit, run -d and exec\n\n", changedMiB, p.Runtime)
	t := newTable(w, "with a first command in each", "rounds", "Docker p50 ms", "ECS p50 ms", "relative to Docker", "at most")
	row := func(name string, b besideDocker, most string) {
		t.row("%s\t%d\t%.0f\t%.0f\t%.2f\t%s", name, b.Rounds, b.Docker, b.ECS, b.ECS/b.Docker, most)
	}
	row("pause and resume", p.Resume, "1")
	row("the same if the image is not stored yet", p.First, "")
	row(fmt.Sprint(forks, " forks"), p.Forks, "0.33")
	t.end()
	fmt.Fprintf(w, "%.0f placements per second without paused sandboxes, and %.0f beside %d, which is %.2f times as many.\n\n",
		p.Placements, p.PlacementsBeside, pausedSandboxes, p.PlacementsBeside/p.Placements)
}

// changedSandbox is the sandbox of one round, and its forks. After an error they end with their cluster.
type changedSandbox struct {
	api   *api.Client
	box   *api.Sandbox
	forks []*api.Sandbox
}

func (s *changedSandbox) open(ctx context.Context) (err error) {
	defer unix.Sync() // so that no way pays for what was written before it
	if s.box, err = s.api.OpenSandbox(ctx, api.TaskRequest{Image: images.Busybox}); err == nil {
		_, err = s.box.Run(ctx, api.ExecRequest{Command: writeChanges})
	}
	return err
}

func (s *changedSandbox) pauseAndResume(ctx context.Context) error {
	if _, err := s.box.Pause(ctx); err != nil {
		return err
	}
	if _, err := s.box.Resume(ctx, 0); err != nil {
		return err
	}
	return runHi(ctx, s.box)
}

func (s *changedSandbox) fork(ctx context.Context) (err error) {
	if s.forks, err = s.box.Fork(ctx, api.ForkRequest{Count: forks}); err != nil {
		return err
	}
	var all errgroup.Group
	for _, fork := range s.forks {
		all.Go(func() error { return runHi(ctx, fork) })
	}
	return all.Wait()
}

// close checks that all sandboxes have the changes, and ends them.
func (s *changedSandbox) close(ctx context.Context) error {
	for _, box := range append(s.forks, s.box) {
		if file, err := box.Stat(ctx, changedFile); err != nil || file.Size != changedMiB<<20 {
			return errors.Join(fmt.Errorf("sandbox %s lacks the changes", box.ID()), err)
		}
		if err := box.Kill(ctx); err != nil {
			return err
		}
	}
	return nil
}

// changedContainer is Docker's container of one round, and what is made from it.
type changedContainer struct {
	detached
	copies int
	image  string // empty before the commit
}

func (d *changedContainer) open(ctx context.Context) error {
	defer unix.Sync()
	if err := d.start(ctx); err != nil {
		return err
	}
	return exec.CommandContext(ctx, "docker", append([]string{"exec", d.last()}, writeChanges...)...).Run()
}

// commitAndRun starts all copies at once, as ECS does.
func (d *changedContainer) commitAndRun(ctx context.Context) error {
	id, err := exec.CommandContext(ctx, "docker", "commit", d.last()).Output()
	if err != nil {
		return err
	}
	d.image = strings.TrimSpace(string(id))
	ids := make([]string, d.copies)
	var all errgroup.Group
	for i := range ids {
		all.Go(func() (err error) {
			// An interrupted command would leave a container whose id nobody knows.
			if ids[i], err = dockerDetach(context.WithoutCancel(ctx), d.image, network.NetworkNone); err != nil {
				return err
			}
			return dockerExec(ctx, ids[i])
		})
	}
	err = all.Wait()
	d.made = append(d.made, slices.DeleteFunc(ids, func(id string) bool { return id == "" })...)
	return err
}

func (d *changedContainer) close(ctx context.Context) (err error) {
	d.removeAll(ctx)
	if d.image != "" {
		_, err = d.engine.ImageRemove(context.WithoutCancel(ctx), d.image, image.RemoveOptions{})
		d.image = ""
	}
	return err
}
