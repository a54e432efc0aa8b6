package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/pki"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// history is a cluster that makes a backup every hour. Its first backup has the API keys a, b and c.
type history struct {
	t               *testing.T
	objects         storetest.Memory
	state           *state.Store
	keys            backupfile.Keys
	public, private string
	now             time.Time
	first           backupfile.Entry
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func newHistory(t *testing.T) *history {
	h := &history{t: t, state: state.NewStore(state.Limits{}), now: time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC)}
	ca, err := pki.NewCA("ecs", h.now)
	h.must(err)
	h.keys = backupfile.Keys{Authority: ca.CertPEM(), AuthorityKey: ca.KeyPEM(),
		Gossip: make([]byte, 32), Seal: make([]byte, 32)}
	h.public, h.private, err = backupfile.NewKey()
	h.must(err)
	h.first = h.backUp(state.Found{Cluster: "live"}, state.UseLogVersion{LogVersion: version.Log},
		putKey("a"), putKey("b"), putKey("c"), setSecret("OLD", "1"), setSecret("SAME", "1"), setSecret("TOKEN", "1"))
	return h
}

func putKey(id string) state.Command {
	return state.PutKey{Key: access.Key{ID: id, Name: id, Hash: "hash", Role: access.Run}}
}

func setSecret(name, value string) state.Command {
	return state.SetSecret{Secret: state.Secret{Owner: "a", Name: name, Sealed: []byte(value)}}
}

// backUp applies commands, and stores the state as a leader does.
func (h *history) backUp(commands ...state.Command) backupfile.Entry {
	h.now = h.now.Add(time.Hour)
	before := h.state.Snapshot()
	e := backupfile.Entry{ID: fmt.Sprint("backup-", h.now.Hour()), Cluster: "live", Name: "ecs", Time: h.now,
		Key: backupfile.Fingerprint(h.public), Recovery: before.Recovery(), Index: before.Index() + 1}
	entry := new(ecsv1.Entry)
	for _, cmd := range append(commands, state.BeginBackup{ID: e.ID, Kind: state.BackupInStore}) {
		entry.Commands = append(entry.Commands, state.ToWire(cmd, h.now))
	}
	encoded, err := proto.Marshal(entry)
	h.must(err)
	_, err = h.state.Apply(e.Index, encoded)
	h.must(err)
	files, err := h.keys.Files("")
	h.must(err)
	archive := func(w io.Writer) error { return h.state.Snapshot().Archive(w, 1) }
	files = append(files, backupfile.File{Name: backupfile.State, Generate: archive})
	var sealed bytes.Buffer
	h.must(backupfile.Write(&sealed, h.public, h.now, files))
	w := objectstore.NewUploader().Writer(h.t.Context(), "", e.Folder(&h.objects), backupfile.Stream, 0)
	e.Bytes, err = sealed.WriteTo(w)
	h.must(errors.Join(err, w.Close(), backupfile.Catalog{Store: &h.objects, Cluster: e.Cluster}.Add(h.t.Context(), e)))
	return e
}

func (h *history) read(e backupfile.Entry) *Contents {
	files, err := readEntry(h.t.Context(), &h.objects, e, h.private)
	h.must(err)
	saved, err := Parse(files)
	h.must(err)
	return saved
}

// restore reads a backup, merges the others into it, and wants exactly these keys revoked.
func (h *history) restore(e backupfile.Entry, revoked string) *Contents {
	h.t.Helper()
	saved := h.read(e)
	h.must(saved.KeepRevocations(h.t.Context(), &h.objects, h.private))
	got := ""
	for k := range saved.Restored().Keys() {
		if !k.Counts() {
			got += k.ID
		}
	}
	if got != revoked {
		h.t.Errorf("got the revoked keys %q, want %q; %+v", got, revoked, saved.Changes)
	}
	return saved
}

func TestRevocationsComeFromEachIncarnation(t *testing.T) {
	h := newHistory(t)
	h.backUp(state.RevokeKey{ID: "a"})
	h.state = h.read(h.first).store // an earlier release restores without merging
	h.state.Recovered(1000, "second")
	second := h.backUp(state.RevokeKey{ID: "b"})
	h.restore(h.first, "ab")
	if lost := h.restore(second, "ab").Changes.Lost; len(lost) > 0 {
		t.Errorf("got %q from an earlier incarnation", lost)
	}
}

func TestARestoreListsWhatToRedo(t *testing.T) {
	h := newHistory(t)
	login := state.SetLogin{Login: state.Login{Owner: "a", Registry: "ghcr.io", Sealed: []byte("1")}}
	h.backUp(putKey("d\x1b"), setSecret("OLD", ""), setSecret("TOKEN", "2"), login)
	want := []string{`API key "d\x1b" (d` + "\x1b) was created", `registry login "ghcr.io" (owner a) was added`,
		`secret "OLD" (owner a) was removed`, `secret "TOKEN" (owner a) was changed`}
	if got := h.restore(h.first, "").Changes.Lost; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	var many []state.Command
	for i := range maxListed {
		many = append(many, setSecret(fmt.Sprint("S", i), "1"))
	}
	h.backUp(many...)
	text := strings.Join(h.restore(h.first, "").DescribeChanges(), "\n")
	if !strings.Contains(text, "from 2027-01-02 01:00:00 UTC") || !strings.Contains(text, "and 4 more\n") {
		t.Errorf("got %s", text)
	}
}

func TestAnUnusableBackupIsSkippedWithAWarning(t *testing.T) {
	cut := func(data []byte) []byte { return data[:len(data)/2] }
	const since = "revocations after 2027-01-02 02:00:00 UTC are unknown"
	for name, c := range map[string]struct {
		before  func(*history)
		damaged string
		warning string
	}{
		"damaged":          {damaged: "live/backup-3/backup.000000", warning: since},
		"damaged entry":    {damaged: "live/backups/backup-3.json", warning: "description of backup-3"},
		"another key":      {before: func(h *history) { h.public, _, _ = backupfile.NewKey() }, warning: since},
		"another seal key": {before: func(h *history) { h.keys.Seal[0]++ }, warning: since},
		"another CA":       {before: func(h *history) { h.keys = newHistory(h.t).keys }, warning: since},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t)
				h.backUp(state.RevokeKey{ID: "a"})
				if c.before != nil {
					c.before(h)
				}
				h.backUp(state.RevokeKey{ID: "b"})
				if c.damaged != "" {
					h.objects.Change(c.damaged, cut)
				}
				if got := h.restore(h.first, "a").Changes.Warnings; len(got) != 1 || !strings.Contains(got[0], c.warning) {
					t.Errorf("got %q, want %q", got, c.warning)
				}
			})
		})
	}
}

// fail makes all requests for an object fail with io.ErrClosedPipe.
func (h *history) fail(object string) {
	h.objects.Fail(func(_ context.Context, _, name string) error {
		if name == object {
			return io.ErrClosedPipe
		}
		return nil
	})
}

func TestAFailingStoreIsNotTakenForDamage(t *testing.T) {
	for _, failing := range []string{"live/backups/", "live/backups/backup-2.json", "live/backup-2/backup.000000"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t)
			h.backUp(state.RevokeKey{ID: "a"})
			saved := h.read(h.first)
			h.fail(failing)
			if err := saved.KeepRevocations(t.Context(), &h.objects, h.private); !errors.Is(err, io.ErrClosedPipe) {
				t.Errorf("%s: got %v and %+v, want the store's error", failing, err, saved.Changes)
			}
		})
	}
}

func TestARestoreListsChangedQuotasAndSettings(t *testing.T) {
	h := newHistory(t)
	limited := access.Key{ID: "a", Ceilings: access.Ceilings{Running: 1}}
	h.backUp(state.UpdateKey{Key: limited, Fields: []string{access.FieldRunning}},
		state.ChangeSettings{Set: map[string]string{"allow_public_ports": "false"}})
	want := []string{`API key "a" (a) got other quotas or permissions`, `setting "allow_public_ports" was changed`}
	if got := h.restore(h.first, "").Changes.Lost; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheErrorForAnUnreadableBackupNamesAWayOut(t *testing.T) {
	const entry = "live/backups/backup-2.json"
	for _, failing := range []string{entry, "live/backup-2/backup.000000"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t)
			h.backUp(state.RevokeKey{ID: "a"})
			h.fail(failing)
			err := h.read(h.first).KeepRevocations(t.Context(), &h.objects, h.private)
			if !strings.Contains(fmt.Sprint(err), "move the object "+entry) {
				t.Errorf("%s: got %v, want the advice to move %s", failing, err, entry)
			}
		})
	}
}

func TestANodeWhoseCertificatesWereRevokedLaterIsRefused(t *testing.T) {
	h := newHistory(t)
	h.backUp(state.RevokeCertificate{Certificate: access.Revoked{Node: "c1"}})
	saved, log := h.restore(h.first, ""), slog.New(slog.DiscardHandler)
	_, restoring := Restore(t.TempDir(), Identity{id: "c1"}, "127.0.0.1:1", saved, log)
	_, recovering := Recover(t.TempDir(), "c1", saved, log)
	for _, err := range []error{restoring, recovering} {
		if !strings.Contains(fmt.Sprint(err), "c1 were revoked") {
			t.Errorf("got %v, want a refusal", err)
		}
	}

}

func TestRevocationsSurviveAChangeOfTheKeyForBackups(t *testing.T) {
	h := newHistory(t)
	public, private, err := backupfile.NewKey()
	h.must(err)
	h.public = public
	newest := h.backUp(state.RevokeKey{ID: "a"})
	if changes := h.restore(h.first, "").Changes; changes.CheckComplete() == nil {
		t.Errorf("got %+v, want the restore to be incomplete without the new key", changes)
	}
	h.private += "\n# the new key\n" + private
	saved := h.restore(h.first, "a")
	h.must(saved.Changes.CheckComplete())
	if text := strings.Join(saved.DescribeChanges(), "\n"); !strings.Contains(text, "until "+TimeText(newest.Time)) {
		t.Errorf("got %s", text)
	}
	for id, want := range map[string]string{"": newest.ID, h.first.ID: h.first.ID} {
		if e, _, err := Pick(t.Context(), &h.objects, h.private, Choice{ID: id}); err != nil || e.ID != want {
			t.Errorf("got %s and %v, want %s", e.ID, err, want)
		}
	}
}

func TestAStateFromBeforeTheFirstBackupExpectsBackups(t *testing.T) {
	h := newHistory(t)
	withStore := h.backUp(state.ChangeSettings{Set: map[string]string{storeSetting: "file:///store"}})
	if h.read(withStore).MayHaveBackupsInStore() {
		t.Error("backups are expected without a key for them")
	}
	withKey := h.backUp(state.ChangeSettings{Set: map[string]string{KeySetting: h.public}})
	if !h.read(withKey).MayHaveBackupsInStore() {
		t.Error("no backups are expected although they are turned on")
	}
}
