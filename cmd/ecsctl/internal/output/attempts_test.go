package output_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// retried returns a service whose task has an attempt for each output, and succeeds. Each output arrives in pieces of
// two bytes, and stderr has a line between them.
func retried(t *testing.T, outputs ...string) *clitest.Service {
	s := clitest.NewService(t)
	for i, output := range outputs {
		s.Task.Attempts = append(s.Task.Attempts, api.Attempt{Number: i + 1})
		for at := 0; at < len(output); at += 2 {
			s.Events = append(s.Events, clitest.OutputEvent(i+1, api.Stdout, int64(at), output[at:min(at+2, len(output))]))
			if at == 0 {
				s.Events = append(s.Events, clitest.OutputEvent(i+1, api.Stderr, 0, "<err>"))
			}
		}
	}
	last := outputs[len(outputs)-1]
	s.Task.Stdout = &api.Stream{Data: last, Bytes: int64(len(last)), Kept: int64(len(last))}
	return s
}

// redirect opens a file that has "old", as a shell does. It returns the file, and a function that reads it.
func redirect(t *testing.T, mode int) (*os.File, func() string) {
	path := filepath.Join(t.TempDir(), "out")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|mode, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file, func() string {
		content, _ := os.ReadFile(path)
		return string(content)
	}
}

func TestAFileHoldsOnlyTheLastAttempt(t *testing.T) {
	for _, args := range []string{"run busybox", "logs -f t1"} {
		for _, last := range []string{"first", "first, and more", "fir", "other", ""} {
			for mode, old := range map[int]string{os.O_TRUNC: "", os.O_APPEND: "old"} {
				file, content := redirect(t, mode)
				i := invoke(retried(t, "first", "second", last))
				i.Stdout = file
				status := i.Run(strings.Fields(args))
				io.WriteString(file, "next") // as the next command of a script does
				if want := old + last + "next"; status != 0 || content() != want {
					t.Errorf("%s: got status %d, %q, %q, want %q", args, status, content(), i.Err, want)
				}
			}
		}
	}
}

func TestAFileWithBothStreamsHoldsOnlyTheLastAttempt(t *testing.T) {
	file, content := redirect(t, os.O_APPEND)
	i := invoke(retried(t, "first", "other"))
	i.Stdout, i.Stderr = file, file
	want := "old" + removal(1) + "ot<err>her"
	if status := i.Run([]string{"run", "busybox"}); status != 0 || content() != want {
		t.Errorf("got status %d and %q, want %q", status, content(), want)
	}
}

// removal is the message after an attempt whose output was removed from a file.
func removal(attempt int) string {
	return fmt.Sprintf("ecsctl: attempt %d has ended; the output of attempt %d follows. That of attempt %[1]d was removed "+
		"from the redirected stdout: `ecsctl logs --attempt %[1]d t1` shows what the cluster has of it, "+
		"and --all-attempts keeps it in a log\n", attempt, attempt+1)
}

func TestALogNamesEachAttemptThatWasRemovedFromIt(t *testing.T) {
	for _, args := range []string{"run busybox", "logs -f t1"} {
		file, content := redirect(t, os.O_APPEND)
		i := invoke(retried(t, "first", "second", "other"))
		i.Stdout, i.Stderr = file, file
		want := "old" + removal(1) + removal(2) + "ot<err>her"
		if status := i.Run(strings.Fields(args)); status != 0 || content() != want {
			t.Errorf("%s: got status %d and %q, want %q", args, status, content(), want)
		}
	}
}

// another writes to a file behind the command's back whenever the command writes to stderr.
type another struct{ file *os.File }

func (a another) Write(p []byte) (int, error) {
	_, err := io.WriteString(a.file, "!")
	return len(p), err
}

func TestAFileThatOthersWriteToIsNotCutBack(t *testing.T) {
	file, content := redirect(t, os.O_APPEND)
	i := invoke(retried(t, "first", "other"))
	i.Stdout, i.Stderr = file, another{file}
	if status := i.Run([]string{"run", "busybox"}); status != cli.ExitService || strings.Trim(content(), "!") != "oldfi!rst" {
		t.Errorf("got status %d and %q, want a failure, and nothing removed", status, content())
	}
}

func TestAPipeHoldsTheLastAttemptOrTheCommandFails(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for n := range 200 {
		outputs := make([]string, 1+random.IntN(4))
		for i := range outputs {
			outputs[i] = []string{"abcde", "abxde"}[random.IntN(4)/3][:random.IntN(6)]
		}
		held := "" // a pipe takes only an attempt that continues what it has
		for _, output := range outputs {
			if strings.HasPrefix(output, held) {
				held = output
			}
		}
		args, failure := "run busybox", cli.ExitService
		if n%2 == 1 {
			args, failure = "logs -f t1", cli.ExitFailed
		}
		if held == outputs[len(outputs)-1] {
			failure = 0
		}
		i := invoke(retried(t, outputs...))
		status := i.Run(strings.Fields(args))
		if status != failure || i.Out.String() != held || strings.Contains(i.Err.String(), "`ecsctl logs t1`") != (failure != 0) {
			t.Errorf("%s with %q: got status %d, %q, %q, want %d and %q", args, outputs, status, i.Out, i.Err, failure, held)
		}
	}
}

func TestAttemptsMayDifferInALogAndInTheNullDevice(t *testing.T) {
	for _, args := range []string{"run --all-attempts busybox", "logs -f --all-attempts t1"} {
		i := invoke(retried(t, "first", "other"))
		if status := i.Run(strings.Fields(args)); status != 0 || i.Out.String() != "firstother" {
			t.Errorf("%s: got status %d, %q, %q, want both attempts", args, status, i.Out, i.Err)
		}
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	i := invoke(retried(t, "first", "other"))
	i.Stdout = null
	if status := i.Run([]string{"run", "busybox"}); status != 0 {
		t.Errorf("%s: got status %d, %q", os.DevNull, status, i.Err)
	}
}
