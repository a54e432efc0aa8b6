package overlaymount

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestRelink(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount an overlay")
	}
	const layers = `mkdir -p upper work root top bottom/d bottom/e; echo 1 >bottom/d/f; ln bottom/d/f bottom/e/f
		touch -d @5 bottom/e; mknod bottom/` + LinksMarker + ` c 0 0; `
	enough := LinkBudget{Names: 10, Bytes: 1 << 20}
	for name, tt := range map[string]struct {
		script string
		budget LinkBudget
		want   string
	}{
		"a saved layer":              {"", enough, "1 2 5"},
		"another layer":              {"rm bottom/" + LinksMarker, enough, "1 5"},
		"too many names":             {"", LinkBudget{Names: 1, Bytes: 1 << 20}, "1 5"},
		"too many bytes":             {"", LinkBudget{Names: 10, Bytes: 1}, "1 5"},
		"a name is replaced":         {"mkdir top/e; echo 3 >top/e/f; touch -d @5 top/e", enough, "3 5"},
		"two paths lead to one name": {"ln -s d top/e; touch -h -d @5 top/e", enough, "1 2 5"},
		"a higher layer has too many": {"cd top; touch 0; for i in $(seq 10); do ln 0 $i; done; mknod " +
			LinksMarker + " c 0 0", enough, "1 2 5"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			sh := func(dir, script string) string {
				out, err := exec.Command("sh", "-ec", `cd "$0"; `+script, dir).CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
				return strings.Join(strings.Fields(string(out)), " ")
			}
			sh(dir, layers+tt.script)
			var overlay *os.File
			err := Isolated(func() (err error) {
				const options = "lowerdir=top:bottom,upperdir=upper,workdir=work,volatile,index=off"
				overlay, err = Layers{Base: dir}.Mount(dir+"/root", options)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			defer overlay.Close()
			root := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), overlay.Fd())
			if err := Relink(t.Context(), root, []string{dir + "/top", dir + "/bottom"}, tt.budget); err != nil {
				t.Fatal(err)
			}
			if got := sh(root, "echo 2 >>d/f; cat e/f; stat -c %Y e"); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
