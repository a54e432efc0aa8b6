package codec

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"strings"
	"testing"
	"time"

	"ecs/internal/sandbox"
	"ecs/proto/api"
)

func TestFaultsOfACommandAreNamed(t *testing.T) {
	for body, want := range map[string]string{
		`{}`:                                      "must name a program",
		`{"command":[""]}`:                        "must name a program",
		`{"command":"ls -l"}`:                     "array",
		`{"command":["a"],"cwd":"/"}`:             `did you mean \"workdir\"`,
		`{"command":["a"],"name":".."}`:           "/name",
		`{"command":["a"],"env":["A"]}`:           "KEY=value",
		`{"command":["a"],"tty_size":{"rows":1}}`: "without tty",
		`{"command":["a"],"timeout":"0s"}`:        "/timeout",
	} {
		_, err := ParseCommand([]byte(body))
		if faults, _ := json.Marshal(err); !strings.Contains(string(faults), want) {
			t.Errorf("%s: got %s, want %q", body, faults, want)
		}
	}
}

func FuzzParseCommand(f *testing.F) {
	for _, seed := range []string{`{"command":["a"],"name":"n","stdin":{"encoding":"base64","data":"/w=="},"tty":true,"tty_size":{"cols":3}}`,
		`{"signal":"TERM"}`, `{"rows":1,"cols":65535}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if c, err := ParseCommand(body); err == nil && (c.Argv[0] == "" || len(c.Name) > sandbox.MaxName || c.TTY != nil && (c.TTY.Rows == 0 || c.TTY.Cols == 0)) {
			t.Errorf("accepted %+v", c)
		}
		if signal, err := ParseSignal(body); err == nil && signal <= 0 {
			t.Errorf("accepted the signal %d", signal)
		}
		if size, err := ParseTerminalSize(body); err == nil && (size.Rows == 0 || size.Cols == 0) {
			t.Errorf("accepted %+v", size)
		}
	})
}

// Whatever a helper reports, the answer is JSON that has the end of the output.
func FuzzWriteCommand(f *testing.F) {
	f.Add([]byte("é and more")[1:], uint32(1), int64(0), int64(0))
	f.Add([]byte{0xff, '"'}, uint32(0), int64(-1), int64(1)<<50)
	f.Fuzz(func(t *testing.T, data []byte, offset uint32, written, seconds int64) {
		var text bytes.Buffer
		status := sandbox.Status{Written: sandbox.Offsets{written, written}, StartedAt: time.Unix(seconds, 0), Exit: &sandbox.Exit{Signal: int(written)}}
		var e api.Exec
		if err := WriteCommand(&text, status, [2]Kept{{int64(offset), data}}); err != nil || json.Unmarshal(text.Bytes(), &e) != nil {
			t.Fatalf("got %s, %v", &text, err)
		}
		got, err := e.Stdout.Content()
		if cut := len(data) - len(got); err != nil || !bytes.HasSuffix(data, got) || cut > 3 || len(data) > 0 && e.Stdout.Offset != int64(offset)+int64(cut) {
			t.Errorf("got %+v for %q at %d", e.Stdout, data, offset)
		}
	})
}

func TestEntriesHaveTheModesOfUnix(t *testing.T) {
	for mode, want := range map[fs.FileMode]string{
		fs.ModeDir | fs.ModeSticky | 0o777: "directory 1777", fs.ModeSetuid | 0o755: "file 4755", fs.ModeSymlink | 0o777: "symlink 0777", fs.ModeSocket: "other 0000",
	} {
		if e := RenderEntry(sandbox.Entry{Mode: mode}); e.Type+" "+e.Mode != want {
			t.Errorf("%s: got %+v, want %s", mode, e, want)
		}
	}
}
