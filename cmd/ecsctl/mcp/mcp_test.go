package mcp

import (
	"bytes"
	"encoding/base64"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/cli/clitest"
	"ecs/proto/api"
)

func TestWrongFlags(t *testing.T) {
	for _, flag := range []string{"--network=host", "--isolation=vm", "--memory=much", "--cpus=many", "--max-sandboxes=0", "--idle-timeout=0"} {
		name, _, _ := strings.Cut(flag, "=")
		stdout, stderr, status := clitest.Commands(Command).Run(nil, "mcp", flag)
		if status != cli.ExitUsage || stdout != "" || !strings.Contains(stderr, name) {
			t.Errorf("%s: status %d, stdout %q, stderr %q", flag, status, stdout, stderr)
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
		r, err := c.policy.request(c.image, c.network)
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
		api.EncodingBase64: bytes.Repeat([]byte{0x80}, 2*mostRead),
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
