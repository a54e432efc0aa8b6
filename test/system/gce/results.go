package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/images"
)

const (
	resultsBucket = project + "-ecs-results"
	agentAccount  = "serviceAccount:ecs-agent@" + project + ".iam.gserviceaccount.com"
	resultBytes   = objectstore.PartBytes + 1000 // two objects
)

// outlives runs a task with much output on the machine that has only an agent, whose account may
// only create objects. It reads the output after lose has taken that machine away.
func (s *stage) outlives(ctx context.Context, lose func() error) error {
	client, _, err := s.connect()
	if err != nil {
		return err
	}
	defer client.Close()
	id, err := s.storeResult(ctx, client)
	if err != nil {
		return err
	}
	if err := lose(); err != nil {
		return err
	}
	output, err := client.Output(ctx, id, api.Stdout, api.OutputOptions{})
	if err != nil {
		return err
	}
	defer output.Close()
	if got, err := io.ReadAll(output); err != nil || !bytes.Equal(got, make([]byte, resultBytes)) {
		return errors.Join(fmt.Errorf("got %d bytes of the output of task %s, want %d zeros", len(got), id, resultBytes), err)
	}
	said, err := s.ecsctl(ctx, "doctor", "--cluster")
	if want := "a test object was written to gs://" + resultsBucket; err == nil && !strings.Contains(said, want) {
		err = fmt.Errorf("ecsctl doctor does not say %q", want)
	}
	return err
}

// storeResult returns the id of a task whose output the agent has uploaded itself.
func (s *stage) storeResult(ctx context.Context, client *api.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	request := api.TaskRequest{Image: images.Busybox, MaxOutput: 2 * resultBytes, Command: []string{"head", "-c", fmt.Sprint(resultBytes), "/dev/zero"}}
	for _, i := range s.fake.Instances() {
		if i.Labels["ecs-role"] == "agent" {
			request.Placement.Constraints = []string{"node.name==" + i.Name}
		}
	}
	// On a busy host an upload can take so long that the agent leaves it to the leader.
	for {
		t, err := client.Submit(ctx, request, api.SubmitOptions{})
		if err == nil {
			t, err = client.Wait(ctx, t.ID)
		}
		if err != nil {
			return "", fmt.Errorf("run a task whose agent uploads its output: %w", err)
		}
		if t.Stored == nil {
			return "", fmt.Errorf("task %s has ended as %s, and did not use the object store", t.ID, t.Outcome)
		}
		own := 0
		for name, creator := range s.fake.Creators(resultsBucket) {
			if strings.Contains(name, "/"+t.ID+"/") && creator == agentAccount {
				own++
			}
		}
		s.say("The agent has written %d objects for task %s; stored: %v %s", own, t.ID, *t.Stored, t.NotStoredBecause)
		if *t.Stored && own == 2 {
			return t.ID, nil
		}
		if err := wait.Sleep(ctx, 20*time.Second); err != nil {
			return "", fmt.Errorf("the agent does not upload output: %w", err)
		}
	}
}
