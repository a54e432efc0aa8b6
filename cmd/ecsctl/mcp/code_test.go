package mcp

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"image"
	"image/jpeg"
	"image/png"
	"slices"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/proto/api"
)

func pictures(width int) (asPNG, asJPEG []byte) {
	var p, j bytes.Buffer
	line := image.NewGray(image.Rect(0, 0, width, 1))
	_, _ = png.Encode(&p, line), jpeg.Encode(&j, line, nil)
	return p.Bytes(), j.Bytes()
}

func claimedPNG(data []byte) map[string]string {
	return map[string]string{"image/png": base64.StdEncoding.EncodeToString(data)}
}

func TestOnlySoundImagesReachTheAssistant(t *testing.T) {
	small, photo := pictures(8)
	wide, _ := pictures(mostImageSide + 1)
	for name, c := range map[string]struct {
		formats    map[string]string
		says, kind string
	}{
		"a chart":      {claimedPNG(small), "attached as image 1", "image/png"},
		"a wrong type": {claimedPNG(photo), "attached as image 1", "image/jpeg"},
		"cut off":      {claimedPNG(small[:len(small)-20]), "not a valid", ""},
		"markup":       {claimedPNG([]byte("<svg/>")), "not a valid", ""},
		"many scans":   {claimedPNG(slices.Concat(photo, bytes.Repeat([]byte(jpegScan), mostScans))), "not a valid", ""},
		"too wide":     {claimedPNG(wide), "4097 by 1 pixels", ""},
		"no base64":    {map[string]string{"image/png": "?"}, "not a valid", ""},
		"SVG":          {map[string]string{"image/svg+xml": "<svg/>"}, "only PNG and JPEG", ""},
	} {
		var g gallery
		says, kind := g.add(c.formats), ""
		if len(g.content) > 0 {
			kind = g.content[0].(*sdk.ImageContent).MIMEType
		}
		if !strings.Contains(says, c.says) || kind != c.kind {
			t.Errorf("%s: got %q and %q, want %q and %q", name, says, kind, c.says, c.kind)
		}
	}
}

func TestTheAnswerToCodeIsBounded(t *testing.T) {
	long := strings.Repeat("語", 100_000)
	small, _ := pictures(8)
	for padding, want := range map[int]int{0: mostImages, mostImageBytes / 2: 1, mostImageBytes: 0} {
		formats := claimedPNG(slices.Concat(small, make([]byte, padding)))
		formats["text/plain"] = long
		out, images := presentCode(&api.CodeResult{Stdout: long, Stderr: long, Results: slices.Repeat([]api.CodeOutput{{Data: formats}}, 1000),
			Error: &api.CodeError{Name: long, Value: long, Traceback: long}})
		text, _ := json.Marshal(out)
		if len(images) != want || len(text) > 64<<10 || !strings.Contains(out.Note, "left out") {
			t.Errorf("got %d bytes, the note %q and %d images, want %d images", len(text), out.Note, len(images), want)
		}
	}
	if got, want := abridge("語語語語", 8), "語\n[6 bytes are omitted]\n語"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzCheckImage(f *testing.F) {
	small, photo := pictures(8)
	f.Add(small)
	f.Add(photo)
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := checkImage(base64.StdEncoding.EncodeToString(data), 1000)
		if err != nil {
			return
		}
		magic, known := map[string]string{"image/png": "\x89PNG", "image/jpeg": "\xff\xd8"}[got.MIMEType]
		if !known || !bytes.HasPrefix(got.Data, []byte(magic)) || len(got.Data) > 1000 {
			t.Errorf("%q was accepted as %s", data, got.MIMEType)
		}
	})
}
