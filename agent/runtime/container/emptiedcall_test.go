package container

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"ecs/internal/portdomain"
	"ecs/internal/sandbox"
)

func TestADeletedDatasetRefusesOnlyCallsThatCouldReadIt(t *testing.T) {
	for _, emptied := range []string{"", "ref"} {
		client := sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
			agent, helper := net.Pipe()
			go func() {
				conn := sandbox.NewConn(helper)
				if _, err := conn.Request(); err == nil {
					_ = conn.SendReply(sandbox.Reply{Error: sandbox.Refuse(sandbox.Busy, "the helper has answered")})
				}
			}()
			return &dataCall{ReadWriteCloser: agent, emptiedDataset: func() string { return emptied }}, nil
		}}
		_, ofCommand := client.Run(t.Context(), sandbox.Command{}, 0)
		_, ofCode := client.Dial(t.Context(), portdomain.InterpreterPort)
		for _, err := range []error{ofCommand, ofCode} {
			if err == nil || strings.Contains(err.Error(), "pause and resume") != (emptied != "") {
				t.Errorf("with the emptied data set %q: got %v", emptied, err)
			}
		}
		if err := client.Signal(t.Context(), "job", 9); !sandbox.RefusedAs(err, sandbox.Busy) {
			t.Errorf("got %v, want that a signal reaches the helper", err)
		}
	}
}
