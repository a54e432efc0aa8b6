package codec

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"math"
	"regexp"
	"syscall"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/task/signals"
	"ecs/internal/text"
	"ecs/proto/api"
)

// commandNamePattern allows the names that are one element of a URL's path as they are.
var commandNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*$`)

// commandGuesses are the names of other services for the members of a command, like guesses.
var commandGuesses = map[string]string{
	"cmd": meant("command"), "args": meant("command"), "argv": meant("command"), "envs": meant("env"), "environment": meant("env"),
	"cwd": meant("workdir"), "workingdir": meant("workdir"), "input": meant("stdin"), "timeouts": meant("timeout"),
}

// ParseCommand parses the body of POST /v2/tasks/{id}/exec. The name is empty if the body has none.
func ParseCommand(body []byte) (c sandbox.Command, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		o.Guesses = commandGuesses
		if c.Argv = o.Texts("command"); (len(c.Argv) == 0 || c.Argv[0] == "") && o.Faults.Err() == nil {
			o.Faults.Add(o.At("command"), "", `must name a program and its arguments, such as ["sh","-c","echo hello"]`)
		}
		if c.Name = o.Text("name"); c.Name != "" && (len(c.Name) > sandbox.MaxName || !commandNamePattern.MatchString(c.Name)) {
			o.Faults.Add(o.At("name"), "", "must be at most %d letters, digits, '.', '_' and '-', and not begin with '.'", sandbox.MaxName)
		}
		c.Argv, c.Env = sandbox.SplitScript(c.Argv), variables(o, "env")
		checkArguments(o.Faults, o.At("command"), c.Argv)
		checkEnv(o.Faults, o.At("env"), c.Env)
		checkTotal(o.Faults, c.Argv, c.Env)
		if c.Workdir = o.Text("workdir"); len(c.Workdir) > maxPath {
			o.Faults.Add(o.At("workdir"), "", "must be at most %d bytes long", maxPath)
		}
		c.User = o.Text("user")
		checkUser(o.Faults, o.At("user"), c.User)
		if v := o.Take("stdin"); v != nil {
			c.Stdin, _ = content(*v, o.Faults)
		}
		if c.OpenStdin = o.Bool("open_stdin"); c.OpenStdin && len(c.Stdin) > sandbox.MaxStdin {
			o.Faults.Add(o.At("stdin"), task.CodeTooLarge, "may have at most %s with open_stdin; send the rest as the command's input", api.Size(sandbox.MaxStdin))
		}
		c.TTY = commandTerminal(o)
		c.Timeout = o.Duration("timeout", time.Millisecond, task.MaxTimeout)
		c.AwaitReader = o.Bool("await_reader")
	})
	return c, err
}

func commandTerminal(o *strictjson.Fields) *sandbox.Size {
	tty := o.Bool("tty")
	var size sandbox.Size
	if n := o.Object("tty_size"); n != nil {
		if size = terminalSize(n); !tty {
			n.Faults.Add(n.Pointer, "", "has no effect without tty")
		}
		n.Done()
	}
	if !tty {
		return nil
	}
	return &sandbox.Size{Rows: cmp.Or(size.Rows, 24), Cols: cmp.Or(size.Cols, 80)}
}

func terminalSize(o *strictjson.Fields) sandbox.Size {
	rows, _ := o.Count("rows", 1, math.MaxUint16)
	cols, _ := o.Count("cols", 1, math.MaxUint16)
	return sandbox.Size{Rows: uint16(rows), Cols: uint16(cols)}
}

// ParseTerminalSize parses the body of POST /v2/tasks/{id}/exec/{name}/resize.
func ParseTerminalSize(body []byte) (size sandbox.Size, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		if size = terminalSize(o); (size.Rows == 0 || size.Cols == 0) && o.Faults.Err() == nil {
			o.Faults.Add("", "", "must have rows and cols")
		}
	})
	return size, err
}

// ParseSignal parses the body of POST /v2/tasks/{id}/exec/{name}/signal.
func ParseSignal(body []byte) (signal syscall.Signal, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		var ok bool
		if signal, ok = signals.Parse(o.Text("signal")); !ok {
			o.Faults.Add(o.At("signal"), "", `must be the name or number of a signal as a string, such as "TERM"`)
		}
	})
	return signal, err
}

// ValidUser reports whether a text is empty, or can name a user of a container.
func ValidUser(user string) bool {
	var faults strictjson.Faults
	checkUser(&faults, "", user)
	return faults.Err() == nil
}

// RenderCommand returns a command without its output.
func RenderCommand(s sandbox.Status) api.Exec {
	e := api.Exec{Name: s.Name, PID: s.PID, Command: s.Argv, User: s.User, Workdir: s.Workdir, TTY: s.TTY,
		State: api.StateRunning, StartedAt: saneTime(s.StartedAt), Stdout: noData(s.Written[0]), Stderr: noData(s.Written[1])}
	if exit := s.Exit; exit != nil {
		e.State, e.FinishedAt, e.ExitCode, e.TimedOut = api.StateFinished, saneTime(exit.At), &exit.Code, exit.TimedOut
		e.Shortage = exit.Shortage
		if exit.Signal > 0 {
			e.Signal = signals.Name(syscall.Signal(exit.Signal))
		}
	}
	return e
}

func noData(written int64) api.ExecOutput {
	written = max(0, written)
	return api.ExecOutput{Encoding: api.EncodingUTF8, Bytes: written, Offset: written, Truncated: written > 0}
}

// saneTime returns a time from a container in UTC, or the year 1 if JSON cannot hold it.
func saneTime(t time.Time) time.Time {
	if t = t.UTC(); t.Year() < 1 || t.Year() > 9999 {
		return time.Time{}
	}
	return t
}

// Kept is the part of a command's stream that its helper still has.
type Kept struct {
	Offset int64
	Data   []byte
}

// wholeRunes removes half a character from the beginning of text that was cut, and from its end if the
// rest may still come. It does not change other data.
func (k Kept) wholeRunes(running bool) Kept {
	from, to := text.Whole(k.Data)
	if k.Offset == 0 {
		from = 0
	}
	if !running {
		to = len(k.Data)
	}
	return Kept{k.Offset + int64(from), k.Data[from:to]}
}

// WriteCommand writes a command and its output. Like WriteTask, it encodes the output while writing.
func WriteCommand(to io.Writer, s sandbox.Status, output [2]Kept) error {
	w := bufio.NewWriterSize(to, min(32<<10, 512+len(output[0].Data)+len(output[1].Data)))
	err := openObject(w, struct {
		api.Exec
		Stdout *struct{} `json:"stdout,omitempty"` // these two hide those of Exec
		Stderr *struct{} `json:"stderr,omitempty"`
	}{Exec: RenderCommand(s)})
	if err != nil {
		return err
	}
	for i, name := range []string{api.Stdout, api.Stderr} {
		k := output[i]
		written := max(s.Written[i], k.Offset+int64(len(k.Data)))
		if len(k.Data) == 0 {
			k.Offset = written
		}
		k = k.wholeRunes(s.Exit == nil)
		fmt.Fprintf(w, `,%q:{"bytes":%d,"offset":%d,"truncated":%t`, name, written, k.Offset, int64(len(k.Data)) < written)
		if err := writeData(w, k.Data); err != nil {
			return err
		}
		w.WriteByte('}')
	}
	w.WriteString("}\n")
	return w.Flush() // bufio.Writer returns its first error here
}

// RenderEntry returns the description of a file in a running task.
func RenderEntry(e sandbox.Entry) api.FileEntry {
	kind := api.TypeOther
	switch e.Mode.Type() {
	case 0:
		kind = api.TypeFile
	case fs.ModeDir:
		kind = api.TypeDirectory
	case fs.ModeSymlink:
		kind = api.TypeSymlink
	}
	mode := uint32(e.Mode.Perm())
	for i, bit := range [...]fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if e.Mode&bit != 0 {
			mode |= 0o1000 << i
		}
	}
	return api.FileEntry{Path: e.Path, Type: kind, Size: max(0, e.Size), Mode: fmt.Sprintf("%04o", mode), Owner: e.Owner, Group: e.Group,
		ModifiedAt: saneTime(e.ModTime), Link: e.Link, LinksToDirectory: e.LinksToDir}
}
