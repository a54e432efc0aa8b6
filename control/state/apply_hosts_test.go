package state_test

import (
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
)

func withHostList(t *task.Task) { t.Spec.Network = task.NetworkHosts }

func (w *world) settingHosts(id task.ID, hosts ...string) state.SetHosts {
	t := w.task(id)
	return state.SetHosts{Task: id, Owner: t.Owner, Hosts: hosts, After: t.Spec.HostsVersion}
}

func TestADelayedListDoesNotOpenAClosedNetwork(t *testing.T) {
	w := imageWorld(t)
	w.submit("t", withHostList)
	delayed := w.settingHosts("t", "a.example")
	w.must(w.settingHosts("t")) // the list is empty already
	wantCode(t, w.do(delayed).Err, task.CodeStale)
}

func TestAListAfterARestoreIsNewerThanTheLostOnes(t *testing.T) {
	w := imageWorld(t)
	w.submit("t", withHostList)
	backup := w.copy(state.Limits{})
	lost := w.must(w.settingHosts("t", "a.example")).Task.Spec.HostsVersion
	w.store = backup
	if got := w.must(w.settingHosts("t")).Task.Spec.HostsVersion; got <= lost {
		t.Errorf("got the version %d, want more than %d", got, lost)
	}
}

// addHostChanges changes a list under ceilings that get lower.
func addHostChanges(w *world) {
	key := aKey("lister", access.Run)
	key.Ceilings.Hosts = []string{"*.a.example"}
	w.must(state.PutKey{Key: key})
	w.submit("listed", owned(key.ID), withHostList)
	w.must(w.settingHosts("listed", "www.a.example"))
	wantCode(w.t, w.do(w.settingHosts("listed", "b.example")).Err, task.CodeForbidden)
	key.Ceilings.Networks = []string{"none"}
	w.must(state.UpdateKey{Key: key, Fields: []string{access.FieldNetworks}})
	wantCode(w.t, w.do(w.settingHosts("listed", "api.a.example")).Err, task.CodeForbidden)
	w.must(w.settingHosts("listed"))
}

func TestCeilingsLimitANewListButAllowAnEmptyOne(t *testing.T) { addHostChanges(imageWorld(t)) }

// wantRoomForOneList checks that only one of the tasks a and b at a time can have a list of 41 KiB.
func (w *world) wantRoomForOneList() {
	long := slices.Repeat([]string{"a-rather-long-name.example"}, 1000)
	w.must(w.settingHosts("a", long...))
	wantCode(w.t, w.do(w.settingHosts("b", long...)).Err, task.CodeTooMany)
	w.must(w.settingHosts("a"))
	w.must(w.settingHosts("b", long...))
}

func TestALongerListStaysWithinTheShareOfTheQueue(t *testing.T) {
	w := limitedWorld(t, state.Limits{MaxPendingBytes: 64 << 10})
	w.must(state.UseLogVersion{LogVersion: version.Log})
	w.submit("a", withHostList)
	w.submit("b", withHostList)
	w.wantRoomForOneList()
}

func TestALongerListStaysWithinTheShareOfSavedSandboxes(t *testing.T) {
	w := imageWorld(t)
	for _, id := range []task.ID{"a", "b"} {
		w.runBox(id, withHostList, func(t *task.Task) { t.Spec.Secrets = make([]byte, 64<<20-32<<10) })
		w.must(w.saving(id, "a", task.PauseRequested))
	}
	w.wantRoomForOneList()
}
