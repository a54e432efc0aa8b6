//go:build long

package tables

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/harness/programs"
)

// ecsctl returns a function that prepares the commands of the real program for a server.
func ecsctl(t *testing.T, url string) func(args string) *exec.Cmd {
	dir := t.TempDir()
	if err := programs.Install(t.Context(), dir, "ecs/cmd/ecsctl"); err != nil {
		t.Fatal(err)
	}
	return func(args string) *exec.Cmd {
		c := exec.CommandContext(t.Context(), filepath.Join(dir, "ecsctl"), strings.Fields(args)...)
		c.Env, c.Stderr = []string{"HOME=" + dir, "TMPDIR=" + dir, "ECS_ENDPOINT=" + url, "ECS_KEY=alice", "ECS_SECRET=a-secret"}, t.Output()
		return c
	}
}

func hostileCells() []string {
	cells := []string{"=1+1", "+1+1", "-1+1", "@SUM(1)", " =1+1", "\t=1+1", "\r=1+1", "\n=1+1", "\x00=1+1", "\ufeff=1+1", "{=1+1}", "a;=1+1", "a\t=1+1",
		`",=1+1,"`, "\"\n=1+1", "\xff\"=1+1", "\x1b[2J", "", strings.Repeat("a,\"b\"\n=1+1\n", 10_000)}
	parts, r := []string{"=1+1", `"`, ",", ";", "\t", "\n", "\r\n", " ", "'", `\`, "語"}, rand.New(rand.NewPCG(1, 1))
	for range 500 {
		cell := ""
		for range 1 + r.IntN(7) {
			cell += parts[r.IntN(len(parts))]
		}
		cells = append(cells, cell)
	}
	return cells
}

func TestPandasAndLibreOfficeKeepEveryRowAndEvaluateNothing(t *testing.T) {
	w, cells := apitest.BatchWorld(t), hostileCells()
	w.Runs(func(id task.ID) task.Result {
		var i int
		fmt.Sscanf(w.Snapshot().Task(id).Spec.Command[0], "00%d", &i)
		w.Print(id, api.Stdout, cells[i]+"\r\n", true)
		return apitest.Exited(0)
	})
	var input, plain bytes.Buffer
	input.WriteString("sku,change,=1+1\n")
	control := csv.NewWriter(&plain)
	control.Write([]string{"sku", "change", "=1+1", "outcome", "exit_code", "stdout"})
	for i, cell := range cells {
		fmt.Fprintf(&input, "00%d,-%[1]d.5,=2+2\n,,\n", i)
		control.Write([]string{fmt.Sprint("00", i), fmt.Sprintf("-%d.5", i), "=2+2", "exited", "0", strings.ToValidUTF8(cell, "")})
	}
	control.Flush()
	run := ecsctl(t, w.URL)("batch run --name prices --csv --table - image {sku}")
	run.Stdin = &input
	file, err := run.Output()
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(w.SignedIn("alice").Get("/ui/batches/prices/results.csv").Body, file) {
		t.Error("the dashboard offers another file than ecsctl prints")
	}
	if faults := read(t, file, cells); faults != "" {
		t.Error(faults)
	}
	faults := read(t, bytes.Replace(plain.Bytes(), []byte("\n"), []byte("\n,,,,,\n"), 1), cells)
	for _, want := range []string{"pandas has moved", "LibreOffice has moved", "LibreOffice has evaluated"} {
		if !strings.Contains(faults, want) {
			t.Errorf("in an ordinary CSV file with an additional row, the check does not notice that %s something: %s", want, faults)
		}
	}
}

// read returns what goes wrong when the programs read a file.
func read(t *testing.T, file []byte, stdouts []string) string {
	name := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(name, file, 0o600); err != nil {
		t.Fatal(err)
	}
	want, _ := json.Marshal(stdouts)
	c := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/read.py", name)
	c.Stdin, c.Stderr = bytes.NewReader(want), t.Output()
	faults, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(faults)
}
