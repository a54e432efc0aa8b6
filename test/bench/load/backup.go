package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/ops/devcluster"
	"ecs/proto/api"
)

// backupCost is the rate of the control nodes alone while the leader writes a backup, and in between.
type backupCost struct {
	Records int     `json:"records"`
	Backups int     `json:"backups"`
	Bytes   int64   `json:"bytes_each"`
	Seconds float64 `json:"seconds_each"`
	During  float64 `json:"per_second_during"`
	Between float64 `json:"per_second_between"`
}

func (b *backupCost) print(w io.Writer) {
	fmt.Fprintf(w, "A backup of %d records has %s and takes about %.0f s (%d backups).\n", b.Records, api.Size(b.Bytes).Rounded(), b.Seconds, b.Backups)
	fmt.Fprintf(w, "Tasks per second: %.0f meanwhile, %.0f in between; ratio %.3f\n\n", b.During, b.Between, b.During/b.Between)
}

// measureBackups is like measureHashing, for six backups into a directory. Its tasks store no results.
func measureBackups(ctx context.Context, o options) (*backupCost, error) {
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return nil, err
	}
	defer p.stop()
	defer devcluster.WaitTurns()() // as for all clusters here
	caller := newCaller(p.status, p.status.Endpoints, fakeTask)
	defer caller.close()
	leader, err := enableBackups(ctx, p.status)
	if err != nil {
		return nil, err
	}
	defer leader.Close()
	result := new(backupCost)
	// The leader removes finished tasks in batches, so their number varies a little.
	for result.Records < state.UsualRecords*99/100 {
		_, _, failed := caller.closed(ctx, hashingInFlight, 5*time.Second)
		info, err := leader.Cluster(ctx)
		if err := errors.Join(failed, err); err != nil {
			return nil, err
		}
		result.Records = info.Tasks.Finished
	}
	var between, during stretch
	for ; result.Backups < 2*o.repeats; result.Backups++ {
		ended := make(chan error, 1)
		go func() {
			made, err := leader.BackUp(ctx)
			if err == nil {
				result.Bytes = made.Bytes
			}
			ended <- err
		}()
		failed := during.runWhile(ctx, caller, func() bool { return len(ended) == 0 })
		if err := errors.Join(failed, <-ended, between.runWhile(ctx, caller, func() bool { return between.took < during.took })); err != nil {
			return nil, err
		}
	}
	result.Seconds = during.took.Seconds() / float64(result.Backups)
	result.During, result.Between = float64(during.tasks)/during.took.Seconds(), float64(between.tasks)/between.took.Seconds()
	return result, nil
}

// runWhile runs tasks for a second at a time, and adds them up.
func (s *stretch) runWhile(ctx context.Context, c *caller, more func() bool) error {
	for more() {
		times, took, err := c.closed(ctx, hashingInFlight, time.Second)
		if err != nil {
			return err
		}
		s.tasks, s.took = s.tasks+len(times), s.took+took
	}
	return nil
}

// enableBackups gives a cluster a store and a key, and returns a client of its leader.
func enableBackups(ctx context.Context, status *devcluster.Status) (*api.Client, error) {
	public, _, err := backupfile.NewKey()
	if err != nil {
		return nil, err
	}
	for _, endpoint := range status.Endpoints {
		client, err := api.New([]string{endpoint}, status.Key, status.Secret, api.WithRoots(status.Roots()))
		if err != nil {
			return nil, err
		}
		if info, err := client.Cluster(ctx); err == nil && info.Leader == info.Node {
			_, err := client.ChangeSettings(ctx, map[string]*string{"backup_key": &public, "object_store": new("file://" + status.Dir)})
			return client, err
		}
		client.Close()
	}
	return nil, errors.New("the cluster has no leader")
}
