package life

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ecs/internal/objectstore"
	"ecs/proto/api"
)

const resultBytes = objectstore.PartBytes + 1000 // two objects

// Outlives runs a task with much output on the machine that has only an agent. It reads the output after lose has
// taken that machine away.
func (c *Cluster) Outlives(ctx context.Context, lose func() error) error {
	id, err := c.StoreResult(ctx)
	if err != nil {
		return err
	}
	client, err := c.Connect()
	if err != nil {
		return err
	}
	defer client.Close()
	if err := lose(); err != nil {
		return err
	}
	output, err := client.Output(ctx, id, api.Stdout, api.OutputOptions{})
	if err != nil {
		return err
	}
	defer output.Close()
	if got, err := io.ReadAll(output); err != nil || !bytes.Equal(got, make([]byte, resultBytes)) {
		return errors.Join(fmt.Errorf("got %d bytes of task %s, want %d zeros", len(got), id, resultBytes), err)
	}
	return c.Expect(ctx, "a test object was written to gs://", []string{"doctor", "--cluster"})
}

// StoreResult runs a task on the machine that has only an agent, and returns its id when two objects in the bucket
// have its output.
func (c *Cluster) StoreResult(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	agent, err := c.OnlyAgent(ctx)
	if err != nil {
		return "", err
	}
	client, err := c.Connect()
	if err != nil {
		return "", err
	}
	defer client.Close()
	request := api.TaskRequest{Image: c.options.Image, MaxOutput: 2 * resultBytes,
		Command: []string{"head", "-c", fmt.Sprint(resultBytes), "/dev/zero"}}
	request.Placement.Constraints = []string{"node.name==" + agent.Name}
	t, err := client.Submit(ctx, request, api.SubmitOptions{})
	if err == nil {
		t, err = client.Wait(ctx, t.ID)
	}
	if err != nil {
		return "", fmt.Errorf("run a task with much output: %w", err)
	}
	if t.Stored == nil {
		return "", fmt.Errorf("task %s has ended as %s, and did not use the object store", t.ID, t.Outcome)
	}
	// On a busy machine an upload can take so long that the agent leaves it to the leader.
	id := t.ID
	return id, Eventually(ctx, func() error {
		t, err := client.Get(ctx, id)
		if err == nil && (t.Stored == nil || !*t.Stored) {
			err = fmt.Errorf("the output of task %s is not stored: %s", id, t.NotStoredBecause)
		}
		return err
	})
}
