//go:build full

package system

import (
	"strings"
	"testing"

	"ecs/test/images"
)

// leak is a cluster in which a key was revoked and a secret was replaced after its backup.
type leak struct {
	*machine
	store, backup       string // a URL, and the ID of the backup from before the revocation
	key                 string // the flag for the key for backups
	admin, leaked, mate string // each is a line that exports an API key
	here                string // the line that exports the endpoint
}

// newLeak also leaves the file state.snapshot and the directories files and old-data from before the revocation.
func newLeak(t *testing.T) *leak {
	t.Helper()
	m := newPublicMachine(t)
	l := &leak{machine: m, store: "file://" + m.in("store"), key: " --key " + m.in("etc/backup.key")}
	first := m.must("mkdir " + m.in("store") + "; " + m.init(m.endpoint()+"--object-store "+l.store))
	l.here = "set -e; cd " + m.dir + "\n" + printed(first, "export ECS_ENDPOINT") + "\n"
	l.admin = printed(first, "export ECS_KEY") + "\n"
	l.leaked = l.newKey("--role run --team crawl --name leaked")
	l.mate = l.newKey("--role run --team crawl --name mate")
	m.must(l.here + l.leaked + "echo old | ecsctl secrets set TOKEN\n" +
		"ecsctl run --name nightly --schedule '0 3 * * *' --secret TOKEN " + images.Busybox + " env\n" +
		"ecsctl run -d --name miner " + images.Busybox + " env") // it waits, because there is no agent
	m.must(l.here + l.admin + `ecsctl cluster backup now; ecsctl cluster snapshot state.snapshot
		grep -o 'age1.*' etc/backup.key >pub; ecsctl cluster backup --public-key pub --dir files --data-dir data`)
	l.backup = strings.TrimSpace(m.must("basename $(ls -t " + m.in("store/*/backups/*") + " | head -1) .json"))
	_ = m.proc.Process.Kill()
	_ = m.proc.Wait()
	m.must("cp -a " + m.in("data") + " " + m.in("old-data"))
	m.restartPublic()
	m.must(m.init(m.endpoint())) // waits for a leader
	m.must(l.here + l.admin + "ecsctl keys revoke leaked\n" + l.mate + "echo new | ecsctl secrets set TOKEN")
	return l
}

// newKey creates an API key, and returns the line that exports it.
func (l *leak) newKey(flags string) string {
	l.t.Helper()
	return l.exported("ecsctl keys create " + flags)
}

// exported has the admin run a command that prints an API key, and returns the line that exports it.
func (l *leak) exported(command string) string {
	l.t.Helper()
	said := l.must(l.here + l.admin + command + " 2>/dev/null")
	key, secret, _ := strings.Cut(strings.TrimSpace(said), ":")
	return "export ECS_KEY=" + key + " ECS_SECRET=" + secret + "\n"
}

// lose ends the cluster after a last backup. The machine then waits with an empty data directory.
func (l *leak) lose() {
	l.t.Helper()
	l.must(l.here + l.admin + "ecsctl cluster backup now; mv etc/control.crt lost.crt")
	_ = l.proc.Process.Kill()
	_ = l.proc.Wait()
	l.must("rm -r " + l.in("data"))
	l.restartPublic()
}

const leakedIsRevoked = `API key "leaked" (`

func TestARestoreUndoesNoRevocation(t *testing.T) {
	t.Parallel()
	l, fresh, drill := newLeak(t), newPublicMachine(t), newPublicMachine(t)
	firstAdmin := l.admin
	l.admin = l.newKey("--role admin --name successor")
	l.must(l.here + firstAdmin + "first=$ECS_KEY\n" + l.admin + "ecsctl keys revoke $first")
	l.must(l.here + l.admin + "ecsctl keys revoke --stop leaked")
	beforeRotation := l.mate
	l.mate = l.exported("ecsctl keys rotate mate")
	l.lose()

	said := fresh.says(fresh.restore("--yes --backup "+l.backup+" "+l.store+l.key), "secrets and schedules are from 20",
		leakedIsRevoked, `secret "TOKEN" (owner team:crawl) was changed`, `API key "successor" (`)
	there := printed(said, "export ECS_ENDPOINT") + "\n"
	fresh.refused(there+l.leaked+"ecsctl secrets ls", "ECS_SECRET")
	fresh.refused(there+firstAdmin+"ecsctl keys ls", "ECS_SECRET")
	fresh.refused(there+beforeRotation+"ecsctl secrets ls", "ECS_SECRET")
	fresh.says(there+l.mate+"ecsctl tasks show miner", "its key was revoked")
	fresh.refused(there+l.mate+"ecsctl schedules start nightly", "revoked")
	_, newAdmin, _ := strings.Cut(said, "No admin key")
	fresh.says(there+printed(newAdmin, "export ECS_KEY")+"\necsctl keys ls", "restore")

	// If the store cannot be read, a file is restored only on request, and that is no success.
	file := "--copy " + l.in("files") + l.key
	drill.refused(drill.restore(file), leakedIsRevoked, "nothing was changed")
	unreadable := drill.restore("--yes " + file + " --object-store file://" + l.in("nowhere"))
	drill.refused(unreadable, "nothing was changed", "--allow-revoked-keys")
	drill.refused(unreadable+" --allow-revoked-keys",
		"warning: later revocations could not be read", "is ready", "the cluster is restored, but later revocations")
}

func TestARecoveryAndASnapshotTakeRevocationsFromTheStore(t *testing.T) {
	t.Parallel()
	l := newLeak(t)
	l.lose()
	flags := l.key + " --object-store " + l.store + " --seal-key " + l.in("etc/seal.key")
	recovery := "ecsctl cluster recover --data-dir " + l.in("old-data")
	l.refused(recovery+" --yes", "add --key FILE --object-store URL", "--allow-revoked-keys", "nothing was changed")
	l.refused(recovery+" --yes --allow-revoked-keys"+flags, "only needed without")
	l.must("cp -a " + l.in("old-data") + " " + l.in("other-data"))
	l.says("ecsctl cluster recover --yes --allow-revoked-keys --data-dir "+l.in("other-data"), "incarnation 1")
	l.refused(recovery+" --yes"+l.key, "give both")
	l.refused(recovery+" --yes"+flags+" --seal-key "+l.in("etc/gossip.key"), "another CA or seal key", "nothing was changed")
	l.says(recovery+" --yes"+flags, leakedIsRevoked, "incarnation 1")

	snapshot := "ecsctl cluster restore --raft-addr 127.0.0.1:1 --cert " + l.in("lost.crt") + " " + l.in("state.snapshot")
	l.refused(snapshot+" --yes --data-dir "+l.in("new-data"), "add --key FILE --object-store URL", "nothing was changed")
	l.says(snapshot+" --yes --data-dir "+l.in("new-data")+flags, "secrets and schedules are from 20", leakedIsRevoked)

	// Another recovery has nothing to keep if the revocation is on the disk.
	for _, data := range []string{"old-data", "new-data"} {
		said := l.says("ecsctl cluster recover --yes --data-dir "+l.in(data)+flags, "incarnation 2")
		if strings.Contains(said, leakedIsRevoked) {
			t.Errorf("%s lacks the revocation: %s", data, said)
		}
	}
}
