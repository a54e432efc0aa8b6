package main

import (
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func TestTabOffersValuesAndNodes(t *testing.T) {
	for _, tt := range []struct {
		typed string
		want  string
	}{
		{"tasks ls --state ", "pending\nassigned\nrunning\npaused\nfinished\n"},
		{"run --network ", "none\negress\n"},
		{"keys create --role ", "read\nrun\noperate\nadmin\nbackup\n"},
		{"ca token --role ", "control\nagent\n"},
		{"nodes drain ", "node-name"},
		{"nodes ps ", "node-name"},
	} {
		i := invoke(clitest.NewService(t))
		words := strings.Split(tt.typed, " ")
		if status := i.Run(append([]string{"__complete"}, words...)); status != 0 || !strings.HasPrefix(i.Out.String(), tt.want) {
			t.Errorf("%q: got status %d, %q, want %q", tt.typed, status, i.Out, tt.want)
		}
	}
}
