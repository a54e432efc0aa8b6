package relay

import (
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const wholeOutput = "0123456789"

var finished = &task.Task{ID: "finished", Result: &task.Result{Node: "n", OutputAddr: "n:1", Stdout: task.Stream{Bytes: 10, Kept: 10}}}

// breakingOutput sends a few bytes for each read, and then fails.
type breakingOutput struct {
	rpc.UnimplementedOutputServer
	bytes int64
	code  codes.Code
	reads atomic.Int32
}

func (o *breakingOutput) Read(q *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
	o.reads.Add(1)
	end := min(q.GetOffset()+o.bytes, int64(len(wholeOutput)))
	if err := to.Send(&ecsv1.OutputChunk{Offset: q.GetOffset(), Data: []byte(wholeOutput[q.GetOffset():end])}); err != nil || end == int64(len(wholeOutput)) {
		return err
	}
	return status.Error(o.code, "broken")
}

// The API sends the first bytes from the replicated state, so its answer has begun before it reads from the agent.
func TestAReadFromTheMiddleIsRepeatedAlthoughNothingHasArrived(t *testing.T) {
	agent := &attachAgent{output: breakingOutput{code: codes.Unavailable}}
	r, _ := overAgent(t, agent)
	err := r.Output(t.Context(), finished, api.Stdout, 2, 8, false, func(Chunk) error { return nil })
	if reads := agent.output.reads.Load(); err == nil || reads != 1+maxResumes {
		t.Errorf("got %v after %d reads", err, reads)
	}
}

func TestAReadContinuesAfterABrokenConnection(t *testing.T) {
	for name, c := range map[string]struct {
		bytes int64
		code  codes.Code
		want  string
		reads int32
	}{
		"it breaks twice":       {4, codes.Unavailable, wholeOutput, 3},
		"it keeps breaking":     {1, codes.Unavailable, "01234", 5},
		"nothing has arrived":   {0, codes.Unavailable, "", 1},
		"the output is damaged": {4, codes.DataLoss, "0123", 1},
	} {
		agent := &attachAgent{output: breakingOutput{bytes: c.bytes, code: c.code}}
		r, _ := overAgent(t, agent)
		var got strings.Builder
		err := r.Fetch(t.Context(), finished, api.Stdout, &got)
		if reads := agent.output.reads.Load(); got.String() != c.want || reads != c.reads || (err == nil) != (c.want == wholeOutput) {
			t.Errorf("%s: got %q in %d reads and %v, want %q in %d", name, got.String(), reads, err, c.want, c.reads)
		}
	}
}
