//go:build full

package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

// newPublicMachine is newMachine with an API that has TLS, as that of the packages does.
func newPublicMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t)
	m.restartPublic()
	return m
}

func (m *machine) restartPublic() {
	m.t.Helper()
	_ = m.proc.Process.Kill() // it may have ended already
	_ = m.proc.Wait()
	m.start("--http-addr", fmt.Sprint("0.0.0.0:", m.port))
}

func (m *machine) endpoint() string { return fmt.Sprintf("--endpoint https://127.0.0.1:%d ", m.port) }

func (m *machine) restore(args string) string {
	return "ecsctl cluster restore --data-dir " + m.in("data") + " " + m.endpoint() + args
}

func (m *machine) says(line string, texts ...string) string {
	m.t.Helper()
	said := m.must(line)
	for _, text := range texts {
		if !strings.Contains(said, text) {
			m.t.Errorf("%s: got %s, want %q", line, said, text)
		}
	}
	return said
}

func TestOneCommandRestoresAClusterFromItsStore(t *testing.T) {
	t.Parallel()
	old, drill, fresh := newPublicMachine(t), newPublicMachine(t), newPublicMachine(t)
	store, key := old.in("store"), " --key "+old.in("etc/backup.key")
	old.refused(old.init(old.endpoint()+"--object-store file://"+store), "set the object store", "same command again")
	first := old.says("mkdir "+store+"; "+old.init(old.endpoint()+"--object-store file://"+store), "backs itself up", old.in("etc/backup.key"))
	old.refused(old.init(old.endpoint()+"--object-store file:///other"), "only for a new cluster")
	old.must("set -e\n" + printed(first, "export ") + "\necsctl keys create --role run --name kept; ecsctl cluster rotate-gossip-key; ecsctl cluster backup now")
	hasKey := func(m *machine, said string) {
		t.Helper()
		m.says(printed(said, "export ECS_ENDPOINT=https")+"\n"+printed(first, "export ECS_KEY")+"\necsctl keys ls", "kept")
	}

	old.refused(old.restore("--yes file://"+store+key), "never replaces")
	hasKey(drill, drill.says(drill.restore("--copy --yes file://"+store+key), "The cluster copy-"))

	moved := fresh.in("moved")
	fresh.says("cp -a "+store+" "+moved+"; ecsctl cluster backup ls file://"+moved, "backup-")
	fresh.must(fmt.Sprintf(`cp -a %s %s; cd %[2]s/*/backups; id=$(basename $(ls | head -1) .json); cp -a ../$id ../forged
		sed "s/$id/forged/; s/\"index\":/&99/" $id.json >forged.json`, store, fresh.in("changed")))
	fresh.refused(fresh.restore("file://"+fresh.in("changed")+key), "forged is not the backup", "--backup backup-")
	line := fresh.restore("file://$(dirname " + moved + "/*/backups)" + key) // with the cluster's directory at its end
	fresh.refused(line, "old, and has", "nothing was changed")
	if _, err := os.Stat(fresh.in("etc")); err == nil {
		t.Error("a restore that was not confirmed has left files")
	}
	fresh.refused(line+" --yes", "old cluster still runs")
	old.must("rm " + old.in("etc/control.crt"))
	old.restartPublic()
	old.refused(old.restore("--yes file://"+store+key), "never replaces")

	// This is what a run leaves that is interrupted before it writes the certificate.
	fresh.must("rm " + fresh.in("etc/control.crt"))
	fresh.restartPublic()
	hasKey(fresh, fresh.says(line+" --yes", "uses the object store file://"+moved+"\n", "ECS_JOIN_TOKEN="))
	fresh.refused(line+" --yes", "never replaces")
}

func TestABackupDoesNotDecay(t *testing.T) {
	t.Parallel()
	store, files, m := t.TempDir(), t.TempDir(), newPublicMachine(t)
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--object-store", "file://"+store)
	c = &cluster{c.withNewKey(t, "admin")} // The first key is in an htpasswd file, which no backup has.
	commit := func(word string) (sandbox string) {
		sandbox = c.prints(t, "run", "-d", "--idle", images.Busybox)
		c.prints(t, "exec", sandbox, "sh", "-c", "echo "+word+" >/word")
		c.prints(t, "commit", sandbox, "app")
		return sandbox
	}
	paused := commit("saved")
	c.prints(t, "pause", paused)
	if _, err := c.Client(t).SetSecret(t.Context(), "PASSWORD", api.SecretRequest{Value: "restored password"}); err != nil {
		t.Fatal(err)
	}
	c.prints(t, "run", images.Busybox, "seq", "10000")
	backup := files + " --key " + m.in("key")
	m.must(fmt.Sprintf("cd %s; ecsctl cluster backup key key | grep -o 'age1[0-9a-z]*' >pub; ecsctl cluster backup --public-key pub --dir %s --data-dir %s/c1/data", m.dir, files, c.Dir))
	result := c.prints(t, "tasks", "ls", "-q")
	c.prints(t, "kill", paused, commit("later"))
	// Folders are deleted in the order in which they are given up, so the layers would go before this result.
	c.prints(t, "tasks", "rm", strings.TrimSpace(strings.ReplaceAll(result, paused, "")))
	harness.Within(t, time.Minute, "the result is deleted", func() bool {
		left, _ := filepath.Glob(store + "/*/*/stdout-*")
		return len(left) == 0
	})
	test := "ecsctl cluster backup test " + backup
	m.says(test, "is good", "1 images and 1 paused sandboxes", "1 of 1 stored results")

	other := " --object-store file://" + m.in("other")
	m.refused(test+other, "could not be checked", "--state-only")
	m.says(test+other+" --state-only", "objects were not checked")
	m.must(fmt.Sprintf("cp -a %s %s; for f in %[2]s/*/*/blob.*; do printf damage | dd of=$f conv=notrunc; done", store, m.in("other")))
	m.refused(test+other, "ecs.internal/app", "paused sandbox "+paused)
	m.refused("rm "+m.in("other/*/*/blob.*")+"; "+m.restore(backup+other), "ecs.internal/app", "nothing was changed")

	c.kill(t, "c1")
	use := printed(m.says(m.restore("--yes "+backup), "has 2 tasks", "with 2 tasks"), "export ECS_ENDPOINT") + " ECS_KEY=" + c.Key + " ECS_SECRET=" + c.Secret + "\n"
	m.says(use+"ecsctl run --secret PASSWORD ecs.internal/app sh -c 'cat /word; echo $PASSWORD'", "saved", "restored password")
}
