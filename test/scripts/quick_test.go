package scripts

import (
	"os/exec"
	"strings"
	"testing"
)

// A renamed test would otherwise return to the quick tier unnoticed.
func TestTheQuickTierLeavesOutOnlyTestsThatExist(t *testing.T) {
	const script = `cd ../.. && . test/scripts/quick.sh
		echo ${#later_tests[@]}
		printf '%s\n' "${later_tests[@]}" | grep -vxFf <(grep -rhoP --include '*_test.go' --exclude-dir bin '^func \KTest\w+' .) || true`
	out, err := exec.CommandContext(t.Context(), "bash", "-c", script).CombinedOutput()
	count, missing, _ := strings.Cut(string(out), "\n")
	if err != nil || count == "0" || missing != "" {
		t.Errorf("got %v and %s names; correct these in test/scripts/quick.sh:\n%s", err, count, missing)
	}
}
