// Package statuspage has fakes of Pingdom and Cachet for tests. They refuse what the real
// services refuse, and can be slow, busy or down.
package statuspage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"
)

// Fault is what goes wrong with a request.
type Fault struct {
	Delay  time.Duration // before the answer
	Status int           // answered instead of executing the request; 0: it is executed
	Header http.Header   // of the answer with Status
	Lost   bool          // the connection closes instead of the answer
}

// Net is an http.RoundTripper that leads to handlers by host, without sockets. So it works
// with the simulated time of testing/synctest.
type Net struct {
	mu    sync.Mutex
	hosts map[string]http.Handler
	fault func(*http.Request) Fault
	seen  int
}

// NewNet returns a network with these hosts.
func NewNet(hosts map[string]http.Handler) *Net { return &Net{hosts: hosts} }

// SetFault sets what decides about faults; nil: there are none.
func (n *Net) SetFault(f func(*http.Request) Fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault = f
}

// Requests returns the number of requests so far.
func (n *Net) Requests() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen
}

// RoundTrip implements http.RoundTripper.
func (n *Net) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	n.seen++
	host, known := n.hosts[r.URL.Host]
	var f Fault
	if n.fault != nil {
		f = n.fault(r)
	}
	n.mu.Unlock()
	if !known {
		return nil, fmt.Errorf("the test has no host %s", r.URL.Host)
	}
	if f.Delay > 0 {
		select {
		case <-time.After(f.Delay):
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	defer r.Body.Close()
	w := httptest.NewRecorder()
	if f.Status != 0 {
		for name, values := range f.Header {
			w.Header()[name] = values
		}
		w.WriteHeader(f.Status)
	} else {
		host.ServeHTTP(w, r)
	}
	if f.Lost {
		return nil, io.ErrUnexpectedEOF
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

// object is a JSON object in a request.
type object map[string]any

// read reads the JSON body and requires its fields to be of these kinds. A kind is an
// example of the value; a field whose name ends with ! must be there.
func read(r *http.Request, kinds map[string]any) (object, error) {
	if got := r.Header.Get("Content-Type"); got != "application/json" {
		return nil, fmt.Errorf("Content-Type is %q", got)
	}
	var body object
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, err
	}
	var faults []error
	for name := range body {
		if _, optional := kinds[name]; !optional && kinds[name+"!"] == nil {
			faults = append(faults, fmt.Errorf("%s is unknown", name))
		}
	}
	for name, kind := range kinds {
		field, needed := name, false
		if name[len(name)-1] == '!' {
			field, needed = name[:len(name)-1], true
		}
		value, there := body[field]
		if !there && needed {
			faults = append(faults, fmt.Errorf("%s is missing", field))
		}
		if there && !same(value, kind) {
			faults = append(faults, fmt.Errorf("%s is %v", field, value))
		}
	}
	return body, errors.Join(faults...)
}

// same reports whether a value has the JSON type of kind; an int must be whole.
func same(value, kind any) bool {
	switch kind.(type) {
	case int:
		n, is := value.(float64)
		return is && n == float64(int(n))
	case float64:
		_, is := value.(float64)
		return is
	case bool:
		_, is := value.(bool)
		return is
	case string:
		_, is := value.(string)
		return is
	}
	_, is := value.([]any)
	return is
}

func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // a recorder returns no error
}
