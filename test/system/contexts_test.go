//go:build full

package system

import "testing"

// TestAContextServesItsUser runs ecsctl as root with the HOME of another user, as `sudo -E` does.
func TestAContextServesItsUser(t *testing.T) {
	t.Parallel()
	r := &pageReader{cluster: sharedCluster(t), dir: t.TempDir()}
	const prepare = `set -e
		key=$ECS_KEY secret=$ECS_SECRET endpoint=${ECS_ENDPOINT%%,*} authority=$ECS_CA_CERT
		unset ECS_KEY ECS_SECRET ECS_ENDPOINT ECS_CA_CERT XDG_CONFIG_HOME
		export HOME=$PWD/home
		`
	r.check(t, prepare+`mkdir home && chown 1234:5678 home
		echo "$key:$secret" >key
		ecsctl context add one --endpoint "$endpoint/" --ca-cert "$authority" --credentials key
		ecsctl context use one
		ecsctl e2b env >/dev/null 2>&1 || true
		find home -printf '%U:%G\n' | sort -u`, "1234:5678\n")
	r.check(t, prepare+`ECS_ENDPOINT=$endpoint ecsctl nodes ls >/dev/null`, "")
	r.check(t, prepare+`printf '\357\273\277%s\r\n' "$key:$secret" >key; ecsctl nodes ls >/dev/null`, "")
}
