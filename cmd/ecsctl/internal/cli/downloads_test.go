package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/proto/api"
)

func TestAScriptGetsFewLinesAboutAnImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		c := &Console{Stderr: &stderr}
		for second := range int64(20) {
			c.ShowImage("t", &api.ImageProgress{DoneBytes: second << 20, TotalBytes: 20 << 20})
			time.Sleep(time.Second)
		}
		c.ShowImage("t", nil)
		if want := "ecsctl: getting the image: 2.0 MiB of 20.0 MiB (10%)\necsctl: getting the image: 12.0 MiB of 20.0 MiB (60%)\n"; stderr.String() != want {
			t.Errorf("got %q, want %q", stderr.String(), want)
		}
	})
}

func TestATerminalShowsTheSlowestImage(t *testing.T) {
	var tty strings.Builder
	c := &Console{status: &statusLine{to: &tty, columns: func() int { return 80 }}}
	for _, step := range []struct {
		id   string
		p    *api.ImageProgress
		want string
	}{
		{"a", &api.ImageProgress{}, "getting the image: waiting for the download to begin"},
		{"a", &api.ImageProgress{DoneBytes: 2048, TotalBytes: 2048}, "getting the image: unpacking 2.0 KiB"},
		{"b", &api.ImageProgress{DoneBytes: 1024}, "getting the images of 2 tasks; the slowest: 1.0 KiB so far"},
		{"a", nil, "getting the image: 1.0 KiB so far"},
		{"b", nil, ""},
	} {
		tty.Reset()
		if c.ShowImage(step.id, step.p); tty.Len() == 0 || strings.TrimSpace(tty.String()) != step.want {
			t.Errorf("got %q, want %q", tty.String(), step.want)
		}
	}
}
