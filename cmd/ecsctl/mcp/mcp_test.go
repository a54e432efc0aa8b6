package mcp

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/internal/task"
	"ecs/proto/api"
)

func TestWrongFlags(t *testing.T) {
	for _, flag := range []string{"--network=host", "--allow-host=a/b", "--isolation=vm", "--memory=much", "--cpus=many", "--max-sandboxes=0", "--idle-timeout=0", "--answer-within=0", "--save-every=1ms"} {
		name, _, _ := strings.Cut(flag, "=")
		stdout, stderr, status := clitest.Commands(Command).Run(nil, "mcp", flag)
		if status != cli.ExitUsage || stdout != "" || !strings.Contains(stderr, name) {
			t.Errorf("%s: status %d, stdout %q, stderr %q", flag, status, stdout, stderr)
		}
	}
}

func TestTextThatJSONWouldChangeIsRefused(t *testing.T) {
	session := defaultSession(t)
	for _, text := range []string{"\xe4", `\ud83d`} {
		arguments := json.RawMessage(`{"sandbox":"t1","path":"/a","content":"` + text + `"}`)
		result, err := session.CallTool(t.Context(), &sdk.CallToolParams{Name: "write_file", Arguments: arguments})
		if err != nil {
			t.Fatal(err)
		}
		if said := result.Content[0].(*sdk.TextContent).Text; !result.IsError || said != errNotText.Error() {
			t.Errorf("%q: got %q", text, said)
		}
	}
}

func TestOnlyTheUserAllowsNetworkAndImages(t *testing.T) {
	listed := policy{images: []string{"a", "b"}}
	for _, c := range []struct {
		policy  policy
		image   string
		network bool
		want    string // the image and the network, or a part of the refusal
	}{
		{policy{}, "a", false, "a none"},
		{policy{}, "a", true, "--network egress"},
		{policy{}, "", false, "needs an image"},
		{policy{network: true}, "a", false, "a none"},
		{policy{network: true}, "a", true, "a egress"},
		{listed, "", false, "a none"},
		{listed, "b", false, "b none"},
		{listed, "c", false, "only these images: a, b"},
	} {
		r, err := c.policy.request(container{Image: c.image, Network: c.network})
		got := r.Image + " " + r.Network
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestPagesAddUpToTheFile(t *testing.T) {
	for encoding, file := range map[string][]byte{
		api.EncodingUTF8:   []byte("a" + strings.Repeat("😀", mostRead)),
		api.EncodingBase64: bytes.Repeat([]byte{0x80}, 3*mostRead),
	} {
		var all []byte
		for offset := int64(0); ; {
			out, err := page(bytes.NewReader(file), offset)
			data := []byte(out.Content)
			if out.Encoding == api.EncodingBase64 {
				data, _ = base64.StdEncoding.DecodeString(out.Content)
			}
			if err != nil || out.Encoding != encoding || len(data) > mostRead {
				t.Fatalf("at %d: %d bytes as %s, want %s: %v", offset, len(data), out.Encoding, encoding, err)
			}
			all = append(all, data...)
			if offset = out.NextOffset; offset == 0 {
				break
			}
		}
		if !bytes.Equal(all, file) {
			t.Errorf("%s: the pages have %d bytes that differ from the file's %d", encoding, len(all), len(file))
		}
	}
}

func TestAPageBeginsWithTheCharacterAtItsOffset(t *testing.T) {
	for offset, want := range []string{"a😀語", "😀語", "😀語", "😀語", "😀語", "語", "語", "語", "", "", "", "", ""} {
		if out, err := page(strings.NewReader("a😀語"), int64(offset)); err != nil || out.Content != want {
			t.Errorf("at %d: got %+v, %v", offset, out, err)
		}
	}
}

func TestAnswersAddUpToWholeCharacters(t *testing.T) {
	all := []byte(strings.Repeat("a語😀ä", mostOutput))
	var shown, counted int64
	for _, written := range []int{2, 3, 6, 5, 9, mostOutput + 12, 3*mostOutput + 4, 5*mostOutput + 1, len(all)} {
		content := api.NewContent(all[:written])
		now, _ := snapshotOf(&api.Exec{Stdout: api.ExecOutput{Encoding: content.Encoding, Data: content.Data}}, nil)
		news, omitted := now.streams[0].after(&shown)
		if counted += omitted; !bytes.HasPrefix(all[counted:], []byte(news)) || len(news) > mostOutput {
			t.Fatalf("after %d bytes: got %.20q at %d", written, news, counted)
		}
		counted += int64(len(news))
	}
	if counted != int64(len(all)) {
		t.Errorf("%d of %d bytes were shown or omitted", counted, len(all))
	}
}

func FuzzPermittedCapabilities(f *testing.F) {
	f.Add("the key may not give a program the capability AUDIT_WRITE, only CHOWN, SYS_ADMIN (an admin can change this)")
	f.Fuzz(func(t *testing.T, detail string) {
		permitted, _ := permittedCapabilities(&api.Problem{Errors: []api.Fault{{Pointer: "/capabilities", Detail: detail}}})
		for _, name := range permitted {
			if !slices.Contains(task.DockerCaps(), name) || !strings.Contains(detail, name) {
				t.Errorf("got %s", name)
			}
		}
	})
}

func TestAContainerStaysInTheQueueOnlyIfRoomIsExpected(t *testing.T) {
	over, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, expected := range []bool{true, false} {
		var box sandbox
		box.task.Store(&api.Task{State: api.StatePending, WaitingBecause: "1 has no room", RoomExpected: expected})
		if err := box.awaitNode(over); (err == nil) != expected {
			t.Errorf("room is expected: %t; got %v", expected, err)
		}
	}
}
