//go:build engine || full

package integration

import (
	"io"
	"log"
	"net/http"
	"strings"
	"testing"

	harness "ecs/test/harness/cluster"
)

// says checks how often the script's stderr has a text.
func says(t *testing.T, s *harness.Script, text string, want int) {
	t.Helper()
	if got := strings.Count(s.Errors.String(), text); got != want {
		t.Errorf("got %q %d times, want %d; stderr:\n%s", text, got, want, &s.Errors)
	}
}

func TestInputForTheTaskOfARepeatedKeyIsReported(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `for word in one two; do echo $word | ecsctl run -i --key $GROUP -l $GROUP $IMAGE cat; echo $?; done
ecsctl run -i --key $GROUP -l $GROUP $IMAGE cat </dev/null; echo $?`)
	s.Prints(t, "one\n0\none\n125\none\n0\n")
	says(t, s, "use another key", 1)
}

func TestEveryAttemptGetsTheEndOfTheInput(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `run() { ecsctl run -i --timeout 5s --retry-program 1 -l $GROUP $IMAGE sh -c "$1"; echo $?; }
echo data | run 'cat; exit 3'
echo data | run 'if read word; then exit 3; fi'
yes | run 'if read word; then exec <&-; sleep 0.3; exit 3; fi'
run 'cat; exit 3' </dev/null`)
	s.Prints(t, "data\n3\n125\n125\n3\n")
	says(t, s, "an earlier attempt had taken it", 3)
}

func TestUndeliveredInputIsReportedWhateverTheTiming(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `id=$(ecsctl run -d -l $GROUP $IMAGE true); ecsctl wait $id
(sleep 0.3; echo late) | ecsctl attach $id; echo $?
printf '%s\n' $id $id | while read n; do ecsctl attach $n; echo $?; done
mkfifo silent; ecsctl attach $id <>silent; echo $?
id=$(ecsctl run -di -l $GROUP $IMAGE sh -c 'cat; echo closed; sleep 3')
ecsctl attach $id </dev/null | { read; echo two | ecsctl attach $id; echo $?; }
id=$(ecsctl run -di -l $GROUP $IMAGE sh -c 'read word; exec <&-; sleep 1.2')
yes | ecsctl attach $id; echo $?`)
	s.Prints(t, "0\n125\n125\n0\n0\nclosed\n125\n0\n")
	says(t, s, "--no-stdin", 3)
}

func TestLogsResumeAfterAProxyHasCutTheAnswer(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	proxy := c.Proxy()
	proxy.FlushInterval, proxy.ErrorLog = -1, log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if strings.HasSuffix(r.Request.URL.Path, "/output") {
			r.Body = &cutBody{r.Body, 100_000}
		}
		return nil
	}
	server := c.Serve(t, proxy)
	c.Script(t, `id=$(ecsctl run -d -l $GROUP $IMAGE sh -c 'seq 90000; exec sleep 60')
until test "$(ecsctl logs -n 1 $id)" = 90000; do sleep 0.1; done
logs() { ECS_ENDPOINT=$PROXY ecsctl logs "$@" $id; }
logs | cmp - <(seq 90000); echo ${PIPESTATUS[@]}
logs -n 2; echo $?
logs -f -n 1 | { head -n 1; ecsctl kill $id >/dev/null; }; echo ${PIPESTATUS[0]}
logs -n 2 | tail -n 3; echo ${PIPESTATUS[0]}`, "PROXY="+server.URL).Prints(t, "0 0\n89999\n90000\n0\n90000\n0\n89999\n90000\n0\n")
}

// cutBody breaks off after a number of bytes.
type cutBody struct {
	io.ReadCloser
	left int
}

func (b *cutBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
