package simulation_test

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

// TestEveryAttemptGetsItsFiles sends the same files to two attempts, because the node of the
// first one crashes.
func TestEveryAttemptGetsItsFiles(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		client, err := c.Client.WholeAPI()
		if err != nil {
			t.Fatal(err)
		}
		text := strings.Repeat("0123456789abcdef", 1<<12)
		write := func(to io.Writer) error {
			w := tar.NewWriter(to)
			err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "src", Size: int64(len(text))})
			if err == nil {
				_, err = io.WriteString(w, text)
			}
			return errors.Join(err, w.Close())
		}
		req := simulation.Script("cat", "/src", ";", "sleep", "20s")
		req.AwaitFiles, req.Timeouts.Run = true, api.Duration(30*time.Second)
		id, err := c.Client.Submit(context.Background(), "k", req)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(45 * time.Second) // more than the run limit
		for attempt := 1; attempt <= 2; attempt++ {
			if err := client.SendFiles(context.Background(), id, write); err != nil {
				t.Fatalf("attempt %d: %v; %+v", attempt, err, get(c, id))
			}
			c.Until(10*time.Second, "it runs", func() bool { return get(c, id).State == api.StateRunning })
			if err := client.SendFiles(context.Background(), id, write); !errors.Is(err, &api.Problem{Code: api.CodeStale}) {
				t.Errorf("again: got %v, want %s", err, api.CodeStale)
			}
			if attempt == 1 {
				for _, a := range c.Agents {
					if string(a.ID()) == get(c, id).Node {
						a.Crash()
					}
				}
				c.Until(time.Minute, "the next attempt", func() bool { return len(get(c, id).Attempts) == 2 })
			}
		}
		c.Settle(time.Minute)
		got := get(c, id)
		if got.Outcome != api.OutcomeExited || got.Stdout.Bytes != int64(len(text)) {
			t.Errorf("got %s with %+v, want what was sent", got.Outcome, got.Stdout)
		}
		c.CheckInvariants()
	})
}
