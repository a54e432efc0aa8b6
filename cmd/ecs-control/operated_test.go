package main

import (
	"testing"

	"ecs/internal/daemon/admin"
	"ecs/proto/api"
)

// Programs of the machine's operator, such as `ecsctl dep scaler`, have no key.
func TestTheOperatorOfTheMachineNeedsNoKey(t *testing.T) {
	n := startLive(t)
	client, err := admin.NewClient(n.data).API()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if c, err := client.Cluster(t.Context()); err != nil || c.Name != "test" || c.Leader != c.Node {
		t.Errorf("got %+v, %v, want the leader's answer", c, err)
	}
	if keys, err := client.Keys(t.Context()); err != nil || len(keys) != 1 {
		t.Errorf("got %v, %v, want the keys, as an admin does", keys, err)
	}
	if _, err := client.Submit(t.Context(), api.TaskRequest{Image: "busybox", Command: []string{"true"}}, api.SubmitOptions{}); err != nil {
		t.Errorf("submit a task: %v", err)
	}
}
