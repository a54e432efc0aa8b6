package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// cutter is a service with one silent task, behind a proxy that ends every answer after limit.
type cutter struct {
	limit    time.Duration
	status   int       // of the proxy's answer to a request that waited; 0: it closes the connection
	ends     time.Time // of the task
	gone     time.Time // from when on the proxy reaches no node
	noOutput bool      // the events of the finished task break off
	cuts     int
}

func (c *cutter) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	events := strings.HasSuffix(r.URL.Path, "/events")
	hold, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	if events {
		hold = time.Hour
	}
	if !time.Now().Before(c.gone) {
		w.WriteHeader(http.StatusBadGateway)
		return w.Result(), nil
	}
	hold = min(hold, time.Until(c.ends))
	time.Sleep(min(hold, c.limit))
	state := StateRunning
	if !time.Now().Before(c.ends) {
		state = StateFinished
	}
	switch {
	case hold > c.limit:
		c.cuts++
		if !events && c.status == 0 {
			return nil, errors.New("connection closed")
		}
		if !events {
			w.WriteHeader(c.status)
		}
	case strings.HasSuffix(r.URL.Path, "/results"):
		fmt.Fprintf(w, `{"next":%d,"counts":{"items":1}}`, map[string]int{StateFinished: 1}[state])
	case !events:
		answerTask(w, http.StatusOK, Task{ID: "t1", State: state})
	case !c.noOutput:
		fmt.Fprintf(w, "id: end\nevent: state\ndata: {\"state\":%q}\n\n", state)
	}
	return w.Result(), nil
}

// followers are the calls that last as long as a task.
var followers = map[string]func(*testing.T, *Client) error{
	"Wait": func(t *testing.T, c *Client) error {
		_, err := c.Wait(t.Context(), "t1")
		return err
	},
	"FollowBatch": func(t *testing.T, c *Client) (err error) {
		for _, err = range c.FollowBatch(t.Context(), "b1", ResultOptions{}) {
		}
		return err
	},
	"Events": func(t *testing.T, c *Client) (err error) {
		for _, err = range c.Events(t.Context(), "t1", "") {
		}
		return err
	},
}

// follow runs a follower in a bubble, in which the task takes 10 minutes and the service lasts that long.
func follow(t *testing.T, name string, proxy *cutter, lasts time.Duration) (took time.Duration, err error) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		proxy.ends, proxy.gone = began.Add(10*time.Minute), began.Add(lasts)
		c, _ := New([]string{"http://proxy.test"}, "k", "s", WithTransport(proxy))
		err = followers[name](t, c)
		took = time.Since(began)
	})
	return took, err
}

func TestSilentTaskIsFollowedThroughAnyNumberOfCuts(t *testing.T) {
	for name := range followers {
		for _, proxy := range []cutter{
			{limit: 2 * time.Second}, {limit: 30 * time.Second}, {limit: 100 * time.Millisecond},
			{limit: 2 * time.Second, status: http.StatusGatewayTimeout}, {limit: 2 * time.Second, status: http.StatusServiceUnavailable}, {limit: 30 * time.Second, status: 524},
		} {
			took, err := follow(t, name, &proxy, time.Hour)
			if err != nil || took < 10*time.Minute || took > 10*time.Minute+time.Second {
				t.Errorf("%s behind %+v: got %v after %s, want the task's end after 10m", name, proxy, err, took)
			}
			if most := int(took / idleEvery); proxy.cuts > most || name == "Wait" && proxy.limit > time.Second && proxy.cuts != 1 {
				t.Errorf("%s behind %+v: too many requests were cut", name, proxy)
			}
		}
	}
}

func TestServiceThatIsGoneBehindAProxyIsAnError(t *testing.T) {
	for name := range followers {
		if took, err := follow(t, name, &cutter{limit: 2 * time.Second}, time.Minute); err == nil || took < time.Minute || took > 90*time.Second {
			t.Errorf("%s: got %v after %s, want an error soon after 1m", name, err, took)
		}
	}
}

func TestEventsOfAFinishedTaskThatKeepBreakingAreAnError(t *testing.T) {
	if took, err := follow(t, "Events", &cutter{limit: 2 * time.Second, noOutput: true}, time.Hour); err == nil || took > 11*time.Minute {
		t.Errorf("got %v after %s, want an error soon after 10m", err, took)
	}
}

// slowUpload is a transport whose first request fails after a minute of synctest's time. Later ones succeed.
type slowUpload struct{ tries int }

func (s *slowUpload) RoundTrip(*http.Request) (*http.Response, error) {
	if s.tries++; s.tries == 1 {
		time.Sleep(time.Minute)
		return nil, errors.New("connection closed")
	}
	w := httptest.NewRecorder()
	fmt.Fprint(w, `{"id":"b1"}`)
	return w.Result(), nil
}

func TestASlowUploadOfABatchIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := New([]string{"http://node.test"}, "k", "s", WithTransport(new(slowUpload)))
		if b, err := c.SubmitBatch(t.Context(), BatchRequest{}, make([]BatchItem, 1), ""); err != nil || b.ID != "b1" {
			t.Errorf("got %+v, %v", b, err)
		}
	})
}

func TestRefusedEndpointsAreNotQuoted(t *testing.T) {
	for _, bad := range []string{"ftp://me:hunter2@host", "http://me:hunter2@host:port", "me:hunter2@host", "http://me:hunter2/@host"} {
		if _, err := New([]string{"http://fine", bad}, "k", "s"); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "endpoint 2") {
			t.Errorf("%s: got %v, want its position and not its password", bad, err)
		}
	}
}

func TestAWaitGetsBelowTheLimitOfAProxyBeforeSeveralEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := &cutter{limit: 10 * time.Second, ends: time.Now().Add(time.Hour), gone: time.Now().Add(2 * time.Hour)}
		c, _ := New([]string{"http://a.test", "http://b.test", "http://c.test"}, "k", "s", WithTransport(proxy))
		if _, err := c.Wait(t.Context(), "t1"); err != nil || proxy.cuts > 12 {
			t.Errorf("got %v after %d cuts, want the task's end and only a few cuts", err, proxy.cuts)
		}
	})
}

func TestARemovalOfWebhooksWhoseAnswerIsLostIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := new(slowUpload)
		c, _ := New([]string{"http://a.test", "http://b.test"}, "k", "s", WithTransport(transport), WithPatience(time.Hour))
		if _, err := c.RemoveWebhooks(t.Context(), ""); err == nil || transport.tries != 1 {
			t.Errorf("got %v after %d tries, want an error after one", err, transport.tries)
		}
	})
}
