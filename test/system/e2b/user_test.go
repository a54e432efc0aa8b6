//go:build full

package e2b

import (
	"os"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// withSudoUser tests the setting e2b_sudo_user, which is on by default.
func withSudoUser(t *testing.T, c *harness.Cluster) {
	key := harness.DecodeJSON[api.Key](t, []byte(ecsctlSays(t, c, true, "", "keys", "create", "--json", "--capabilities", "none")))
	setEverywhere(t, c, "e2b_code_image="+beforeSudo(t, c), "e2b_code_memory=128MiB")
	runTests(t, c, "e2b-new", "user", e2bKey(key.ID, key.Secret))
	runTests(t, c, "@e2b/code-interpreter", "user-code")
	if os.Getenv("ECS_TEST_ISOLATION") == "gvisor" {
		return // the rest does not depend on the isolation
	}
	converse(t, node(t, c, "e2b-new", "user-setting.mjs"), func(setting string) string {
		setEverywhere(t, c, setting)
		return ""
	})
}

// beforeSudo returns an image without the account user and without sudo. Like a package, its file /sudo.tar installs the real sudo.
func beforeSudo(t *testing.T, c *harness.Cluster) string {
	const image = api.StoredImagePrefix + "before-sudo:1"
	id := ecsctlSays(t, c, true, "", "run", "-d", "--idle", "--pull", "never", "--cap-add", "default", "--env", "HOME=/root", harness.Sudo(t))
	ecsctlSays(t, c, true, "", "exec", id, "sh", "-ec", `sed -i /^user:/d /etc/passwd /etc/group /etc/shadow
		rm -r /home/user /etc/sudoers.d/test
		package='usr/bin/sudo etc/sudoers etc/sudoers.d'
		tar -cf /sudo.tar $package
		rm -r $package`)
	ecsctlSays(t, c, true, "", "commit", id, image)
	c.Cancel(t, 0, id)
	return image
}
