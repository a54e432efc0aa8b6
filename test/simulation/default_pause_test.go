package simulation_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// withNoise returns a sandbox that has a file which cannot be compressed.
func (c stored) withNoise(size int, total time.Duration) api.TaskRequest {
	noise := make([]byte, size)
	for i := range noise {
		noise[i] = byte(c.Rand.Uint32())
	}
	var files bytes.Buffer
	archive := tar.NewWriter(&files)
	c.must(archive.WriteHeader(&tar.Header{Name: "noise", Mode: 0o644, Size: int64(size)}))
	_, err := archive.Write(noise)
	c.must(errors.Join(err, archive.Close()))
	return api.TaskRequest{Image: simulation.Script().Image, Idle: true, Timeouts: api.Timeouts{Total: api.Duration(total)},
		Resources: api.Resources{Memory: 32 << 20}, FilesTar: new(api.NewContent(files.Bytes()))}
}

func (c stored) submitAs(owner string, r api.TaskRequest) *api.Task {
	c.T.Helper()
	t, err := c.Client.As(owner).Submit(c.T.Context(), r, api.SubmitOptions{})
	c.must(err)
	return t
}

// ownerWithQuota returns the name of a new owner that has a quota on stored bytes.
func (c stored) ownerWithQuota(stored api.Size) string {
	c.T.Helper()
	key, err := c.Client.As(simulation.Admin).MakeKey(c.T.Context(),
		api.KeyRequest{Role: api.RoleRun, Ceilings: &api.Ceilings{MaxStored: stored}})
	c.must(err)
	return key.ID
}

func (c stored) bytesInStore() (n int) {
	for _, name := range c.store.Names() {
		c.store.Change(name, func(data []byte) []byte {
			n += len(data)
			return bytes.Clone(data)
		})
	}
	return n
}

func TestAThousandForgottenSandboxesHarmNobody(t *testing.T) {
	const each, room, quota = 8 << 10, 4 << 20, 1 << 20
	options := simulation.Options{Controls: 1, Agents: 4, Capacity: task.Capacity{MilliCPU: 4000, Memory: 16 << 30}}
	withStore(t, options, func(c stored) {
		ctx := c.T.Context()
		_, err := c.Client.As(simulation.Admin).ChangeSettings(ctx, map[string]*string{"max_default_pauses": new("4MiB")})
		c.must(err)
		limited := c.ownerWithQuota(quota)
		deadline := time.Now().Add(20 * time.Second)
		owners := []string{limited, "unlimited", "unlimited", "unlimited"}
		for i := range 1000 {
			c.submitAs(owners[i%len(owners)], c.withNoise(each, time.Until(deadline)))
		}
		neighbour := task.ID(c.submitAs("other", c.withNoise(each, time.Until(deadline))).ID)
		for _, a := range c.Agents {
			a.Engine().SlowCopy(200 * time.Millisecond)
		}
		runOther := func() time.Duration {
			began := time.Now()
			runAs(c.Cluster, "other", "", simulation.Script("exit", "0"))
			return time.Since(began)
		}
		time.Sleep(time.Until(deadline) - 5*time.Second)
		usual := runOther()

		time.Sleep(time.Until(deadline))
		var slowest time.Duration
		for c.Leader().Snapshot().Counts().Live > 0 {
			if time.Since(deadline) > time.Minute {
				c.T.Fatalf("sandboxes still hold their nodes: %+v", c.Leader().Snapshot().Counts())
			}
			slowest = max(slowest, runOther())
			time.Sleep(500 * time.Millisecond)
		}
		sn := c.Leader().Snapshot()
		c.T.Logf("%d sandboxes are paused after %v, in %d bytes; another team's task took %v, and before %v",
			sn.Counts().Paused, time.Since(deadline), c.bytesInStore(), slowest, usual)
		if slowest > usual+time.Second {
			c.T.Errorf("another team's task took %v, and before %v", slowest, usual)
		}
		if pause := sn.Task(neighbour).Paused; pause == nil || pause.Since.Sub(deadline) > 2*time.Second {
			c.T.Errorf("another team's sandbox has the pause %+v, want one at %v", pause, deadline)
		}
		if got := c.bytesInStore(); got > room*3/4 || sn.Counts().Paused < 200 {
			c.T.Errorf("%d paused sandboxes take %d bytes of a room of %d", sn.Counts().Paused, got, room)
		}

		for _, owner := range owners[:2] { // Both have used up their room, but nothing else.
			next := c.submitAs(owner, c.withNoise(8*each, time.Hour))
			if stored := sn.StoredBy(owner); stored != 0 || !strings.Contains(next.Warning, "little room left") {
				c.T.Errorf("%s has %d stored bytes, and gets the warning %q", owner, stored, next.Warning)
			}
			time.Sleep(time.Second)
			_, err := c.Client.As(owner).Sandbox(next.ID).Pause(ctx)
			c.must(err)
		}
		for t := range sn.FinishedSince(deadline) {
			if t.Spec.Idle && !strings.Contains(t.Result.Reason, "max_default_pauses") {
				c.T.Fatalf("a sandbox has ended with the reason %q", t.Result.Reason)
			}
		}
	})
}

func TestAPauseByDefaultOutlastsAnOutageAndExpiresWithTheRetention(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		client, retention := c.Client.As("user"), 10*oneMinute
		var boxes []*api.Sandbox
		for _, limits := range []api.Timeouts{{Total: oneMinute}, {Run: oneMinute}, {Idle: oneMinute}} {
			boxes = append(boxes, c.idleBox(api.TaskRequest{Timeouts: limits, Retention: retention}))
		}
		c.store.Fail(storetest.Down)
		time.Sleep(3 * time.Minute)
		c.store.Fail(nil)
		for _, box := range boxes {
			if got, err := client.Wait(c.T.Context(), box.ID()); !errors.Is(err, &api.Problem{Code: api.CodePaused}) {
				c.T.Fatalf("the wait has ended with %+v, %v", got, err)
			}
		}
		time.Sleep(time.Duration(retention) + time.Second)
		for _, box := range boxes {
			if got := c.get(box.ID()); !strings.Contains(got.Reason, "limit of 10m0s (retention)") {
				c.T.Errorf("after its retention: %+v", got)
			}
		}
		c.awaitObjects(0, time.Minute, "the files go")
	})
}

func TestALongOutageOfTheStoreCostsNoEarlierSave(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		atDeadline := c.savedBox(api.TaskRequest{Timeouts: api.Timeouts{Total: oneMinute, Run: 5 * oneMinute}})
		atRunLimit := c.savedBox(api.TaskRequest{Timeouts: api.Timeouts{Run: oneMinute}})
		c.store.Fail(storetest.Down)
		time.Sleep(10 * time.Minute)
		for _, box := range []*api.Sandbox{atDeadline, atRunLimit} {
			if got := c.get(box.ID()); got.Paused == nil || got.Paused.Cause != api.PauseLost {
				c.T.Errorf("got %+v, want it back at its last save", got)
			}
		}
	})
}

func TestASandboxInUseThatDoesNotFitIsSavedWithinTheQuota(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		owner := c.ownerWithQuota(1 << 20)
		client := c.Client.As(owner)
		var forgotten *api.Sandbox
		for i := range 6 { // They fit only one after the other, because an upload counts twice for a moment.
			total := time.Minute + time.Duration(i)*10*time.Second
			forgotten = client.Sandbox(c.submitAs(owner, c.withNoise(150<<10, total)).ID)
		}
		var used []*api.Sandbox
		for i := range 5 { // All but the last fit into three quarters of the quota.
			total := 10*time.Minute + time.Duration(i)*10*time.Second
			used = append(used, client.Sandbox(c.submitAs(owner, c.withNoise(170<<10, total)).ID))
		}
		first, last := used[0], used[4]
		time.Sleep(9 * time.Minute)
		c.use(used...)
		time.Sleep(4 * time.Minute)
		got, err := client.Get(c.T.Context(), first.ID())
		if c.must(err); !got.PausedUnasked() || c.Leader().Snapshot().StoredBy(owner) < 150<<10 {
			c.T.Fatalf("got %+v, want it paused within the quota", got)
		}
		got, err = client.Get(c.T.Context(), last.ID())
		if c.must(err); got.State != api.StateRunning || !strings.Contains(got.PauseError, "ecsctl pause") {
			c.T.Fatalf("two minutes after its deadline: %+v", got)
		}
		_, err = last.Pause(c.T.Context())
		c.must(err)
		_, err = forgotten.Resume(c.T.Context(), 0)
		c.must(err)
	})
}

func TestForgottenSandboxesLeaveTheirNodesSoonDuringAnOutage(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Total: oneMinute, Run: 60 * oneMinute}})
		idle := c.savedBox(api.TaskRequest{Timeouts: api.Timeouts{Idle: oneMinute}})
		c.store.Fail(storetest.Down)
		time.Sleep(8 * time.Minute)
		if got := c.get(idle.ID()); got.Paused == nil || c.Leader().Snapshot().Counts().Live > 0 {
			c.T.Errorf("got %+v and %+v", got, c.Leader().Snapshot().Counts())
		}
	})
}

func TestASandboxThatIsUsedAgainDuringAnOutageIsNotForgotten(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		box := c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Total: oneMinute, Run: 60 * oneMinute}})
		c.store.Fail(storetest.Down)
		time.Sleep(2 * time.Minute)
		for range 4 {
			c.use(box)
			time.Sleep(20 * time.Second)
		}
		time.Sleep(5 * time.Minute)
		c.store.Fail(nil)
		time.Sleep(2 * time.Minute)
		if got := c.get(box.ID()); !got.PausedUnasked() {
			c.T.Errorf("got %+v, want it paused after the outage", got)
		}
	})
}

func TestAnIdleSandboxThatWasPausedOnRequestOutlastsAnOutage(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		box := c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Idle: oneMinute}})
		_, err := box.Pause(c.T.Context())
		c.must(err)
		_, err = box.Resume(c.T.Context(), 0)
		c.must(err)
		c.store.Fail(storetest.Down)
		time.Sleep(8 * time.Minute)
		if got := c.get(box.ID()); got.State != api.StateRunning {
			c.T.Errorf("got %+v, want it to keep its newer files", got)
		}
	})
}

func TestAnExtensionEndsTheErrorOfAPause(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		box := c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Total: oneMinute, Run: 60 * oneMinute}})
		c.store.Fail(storetest.Down)
		time.Sleep(150 * time.Second)
		if got := c.get(box.ID()); got.PauseError == "" {
			c.T.Fatalf("got %+v, want a failed pause", got)
		}
		got, err := box.SetDeadline(c.T.Context(), 10*time.Minute)
		if c.must(err); got.PauseError != "" {
			c.T.Errorf("the error %q has outlasted its deadline", got.PauseError)
		}
	})
}

func TestAPauseThatACleanUpCannotRepeatSaysWhy(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		owner := c.ownerWithQuota(1 << 20)
		ctx, client := c.T.Context(), c.Client.As(owner)
		var id string
		for i := range 6 { // The last one does not fit.
			id = c.submitAs(owner, c.withNoise(180<<10, time.Hour)).ID
			time.Sleep(time.Second)
			if _, err := client.Sandbox(id).Pause(ctx); (err == nil) != (i < 5) {
				c.T.Fatalf("pause %d: got %v", i, err)
			}
		}
		_, err := client.CleanUp(ctx, id, api.KeepPaused)
		c.must(err)
		time.Sleep(30 * time.Second)
		got, err := client.Get(ctx, id)
		if c.must(err); got.State != api.StateRunning || !strings.Contains(got.PauseError, "stored") {
			c.T.Errorf("got %+v, want it running with the quota as the reason", got)
		}
	})
}

func TestOwnersBeyondTheirSharesLeaveRoomForOthers(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		ctx := c.T.Context()
		_, err := c.Client.As(simulation.Admin).ChangeSettings(ctx, map[string]*string{"max_default_pauses": new("1MiB")})
		c.must(err)
		for i, owner := range []string{"first", "second", "third"} {
			for range 7 {
				r := c.withNoise(170<<10, time.Duration(i+1)*time.Minute)
				r.SaveEvery = new(api.Duration(10 * time.Second))
				c.submitAs(owner, r)
			}
		}
		other := task.ID(c.submitAs("other", c.withNoise(1<<10, 4*time.Minute)).ID)
		time.Sleep(5 * time.Minute)
		if sn := c.Leader().Snapshot(); sn.Counts().Paused != 3*7+1 {
			c.T.Errorf("got %+v, and the other team has %+v", sn.Counts(), sn.Task(other))
		}
	})
}

func TestTheSubmitterHearsIfTheDeadlineWillDeleteASandbox(t *testing.T) {
	wantWarning := func(c stored, r api.TaskRequest, want string) {
		r.Image, r.Idle = simulation.Script().Image, true
		if got := c.submitAs("user", r).Warning; !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%+v: got the warning %q, want %q", r, got, want)
		}
	}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		wantWarning(stored{Cluster: c}, api.TaskRequest{}, "no object store")
		wantWarning(stored{Cluster: c}, api.TaskRequest{OnDeadline: api.OnDeadlineEnd}, "")
	})
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		wantWarning(c, api.TaskRequest{}, "")
		wantWarning(c, api.TaskRequest{Outputs: []string{"/out"}}, "output files")
	})
}
