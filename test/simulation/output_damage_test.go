package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/proto/api/attach"
	"ecs/test/simulation"
)

// changeByte changes a byte in the middle of a task's file, in whichever spool below root has it.
func changeByte(t *testing.T, root, id, suffix string) {
	t.Helper()
	change(t, root, id, suffix, func(data []byte) { data[len(data)/2]++ })
}

func change(t *testing.T, root, id, suffix string, edit func([]byte)) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(root, "*", "spool", id+"*"+suffix))
	if len(files) != 1 {
		t.Fatalf("got %v, want one file", files)
	}
	data, err := os.ReadFile(files[0])
	if err == nil {
		edit(data)
		err = os.WriteFile(files[0], data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The test follows the damage from an agent's disk to a user of the Go client.
func TestClientLearnsThatOutputIsDamaged(t *testing.T) {
	const size = 300_000
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		t, ctx, client := c.T, c.T.Context(), c.Client.API(c.Controls[0])
		root := filepath.Dir(t.TempDir())
		wantDamaged := func(what string, want []byte, open func() (*api.OutputReader, error)) {
			for _, try := range []string{"first", "second"} {
				var got []byte
				r, err := open()
				if err == nil {
					got, err = io.ReadAll(r)
					r.Close()
				}
				if want != nil && !bytes.HasPrefix(want, got) || !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) || !strings.Contains(err.Error(), "is damaged on node a") {
					t.Errorf("%s, %s read: got %d bytes and %v, want only right bytes and the damage named", what, try, len(got), err)
				}
			}
		}

		req := simulation.Script("spew", fmt.Sprint(size), ";", "mkdir", "/out", ";", "fill", "/out/f", fmt.Sprint(size))
		req.Outputs = []string{"/out"}
		done, err := c.Client.Run(c.Controls[0], req)
		if err != nil {
			t.Fatal(err)
		}
		changeByte(t, root, done.ID, ".stdout")
		changeByte(t, root, done.ID, ".outputs")
		wantDamaged("a range", simulation.Spewed(size)[100:], func() (*api.OutputReader, error) {
			return client.Output(ctx, done.ID, api.Stdout, api.OutputOptions{Offset: 100})
		})
		wantDamaged("files", nil, func() (*api.OutputReader, error) { return client.Outputs(ctx, done.ID, 0) })

		id, err := c.Client.Submit(ctx, "running", simulation.Script("spew", fmt.Sprint(size), ";", "sleep", "20s"))
		if err != nil {
			t.Fatal(err)
		}
		c.Until(10*time.Second, "the program runs", func() bool {
			now, err := client.Get(ctx, id)
			return err == nil && now.State == api.StateRunning
		})
		changeByte(t, root, id, ".stdout")
		wantDamaged("a running task", simulation.Spewed(size), func() (*api.OutputReader, error) {
			return client.Output(ctx, id, api.Stdout, api.OutputOptions{})
		})
		c.Settle(time.Minute)
	})
}

func TestFollowersOfARunningTaskLearnOfDamageAtOnce(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		t, client := c.T, c.Client.API(c.Controls[0])
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		id, err := c.Client.Submit(ctx, "running", simulation.Script("spew", "300000", ";", "sleep", "40s"))
		if err != nil {
			t.Fatal(err)
		}
		c.Until(10*time.Second, "the program has written", func() bool {
			r, err := client.Output(ctx, id, api.Stdout, api.OutputOptions{})
			if err != nil {
				return false
			}
			defer r.Close()
			n, _ := io.Copy(io.Discard, r)
			return n == 300_000
		})
		changeByte(t, filepath.Dir(t.TempDir()), id, ".stdout")
		r, err := client.Output(ctx, id, api.Stdout, api.OutputOptions{Follow: true})
		if err == nil {
			_, err = io.ReadAll(r)
			r.Close()
		}
		if !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) {
			t.Errorf("got %v, want the damage while the task runs", err)
		}
		_, err = attach.New(client, id, attach.Start{}).Run(ctx, func(e attach.Event) error {
			if e.Problem != nil {
				return e.Problem
			}
			return nil
		})
		if !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) {
			t.Errorf("attached: got %v, want the damage while the task runs", err)
		}
		c.Settle(time.Minute)
	})
}

func TestAChangedByteCostsOnlyItsBlock(t *testing.T) {
	const block, blocks = 32 << 10, 4
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		t, want := c.T, simulation.Spewed(blocks*block)
		for bad := range blocks {
			done, err := c.Client.Run(c.Controls[0], simulation.Script("spew", fmt.Sprint(len(want))))
			if err != nil {
				t.Fatal(err)
			}
			change(t, filepath.Dir(t.TempDir()), done.ID, ".stdout", func(data []byte) { data[(bad+1)*block-1]++ })
			for i := range blocks {
				from := (bad + i) % blocks * block // the damaged block comes first
				status, got, err := c.Client.Read(c.Controls[0], done.ID, "output", fmt.Sprintf("bytes=%d-%d", from, from+block-1))
				if i == 0 && status != http.StatusGone || i > 0 && !bytes.Equal(got, want[from:from+block]) {
					t.Errorf("block %d is damaged: got %d, %d bytes and %v for block %d", bad, status, len(got), err, from/block)
				}
			}
		}
	})
}

func TestDamagedOutputStaysReadableWhenTheStoreReturns(t *testing.T) {
	const size, intact = 300_000, 290_000
	store := new(storetest.Memory)
	store.Fail(func(context.Context, string, string) error { return errors.New("down") })
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, Store: store}, func(c *simulation.Cluster) {
		t := c.T
		done, err := c.Client.Run(c.Controls[0], simulation.Script("spew", fmt.Sprint(size)))
		if err != nil {
			t.Fatal(err)
		}
		changeByte(t, filepath.Dir(t.TempDir()), done.ID, ".stdout")
		store.Fail(nil)
		time.Sleep(time.Minute) // of the bubble, in which the leader tries to copy the result
		r, err := c.Client.API(c.Controls[0]).Output(t.Context(), done.ID, api.Stdout, api.OutputOptions{Offset: intact})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, simulation.Spewed(size)[intact:]) {
			t.Errorf("got %d bytes of the intact end, %v", len(got), err)
		}
	})
}

func TestAFailingStoreIsNotBlamedOnTheAgent(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, Store: store}, func(c *simulation.Cluster) {
		t := c.T
		done, err := c.Client.Run(c.Controls[0], simulation.Script("spew", "300000"))
		if err != nil {
			t.Fatal(err)
		}
		store.Fail(storetest.Down)
		defer store.Fail(nil)
		_, err = c.Client.Do(t.Context(), c.Controls[0], "GET", "/v2/tasks/"+done.ID+"/output", "", nil, new(any))
		if !strings.Contains(fmt.Sprint(err), string(api.CodeStoreUnavailable)) {
			t.Errorf("got %.300v, want %s", err, api.CodeStoreUnavailable)
		}
	})
}
