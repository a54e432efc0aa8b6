//go:build full && long

package system

import (
	"strings"
	"testing"
	"time"
)

// nginx lets a client begin to send at once, so the upload stalls while its task waits for a node. The wait is
// longer than the time after which clients give up a stalled connection, and the file is larger than all buffers.
func TestUploadsWaitForTheirTaskBehindNginx(t *testing.T) {
	c := ownCluster(t, "--agents", "1")
	script := `set -e; head -c 40000000 /dev/urandom >large; ecsctl nodes drain a1 >&2; ` + withBox
	for _, upload := range []string{largeUploads["file"], largeUploads["cp"], largeUploads["python"],
		`python3 -c 'import ecs, sys; ecs.Client(patience=180).find_sandbox(sys.argv[1]).write_file("/large", open("large", "rb").read())' $box`} {
		script += "(" + strings.TrimSpace(upload) + ") >&2 & uploads+=($!)\n"
	}
	script += `sleep 90; ecsctl nodes undrain a1 >&2; for upload in "${uploads[@]}"; do wait $upload; done`
	c.ScriptWithin(t, 3*time.Minute, script, c.behindNginx(t)...).Prints(t, "")
}
