// Package store runs an S3 server for tests, which can be told to fail and to hang. The server is
// gofakes3, which checks no signatures.
package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3afero"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/time/rate"
)

// Bucket is the only bucket of a Server.
const Bucket = "results"

// State says how a Server treats requests.
type State int

// The states of a Server.
const (
	Working    State = iota
	Failing          // it answers 503
	Hanging          // it answers only when its state changes
	Mute             // it does what is asked, and then closes the connection without an answer
	Throttling       // it serves a few requests a second, and answers the others with 503 SlowDown, as S3 does
)

// Config describes a Server. The zero value is one on loopback that keeps its objects in memory.
type Config struct {
	Dir  string // where the objects are kept instead
	Addr string // where it listens instead
}

// Server is a running S3 server. Its methods are safe for concurrent use.
type Server struct {
	Endpoint string // such as http://127.0.0.1:41234
	URL      string // for the setting object_store

	backend  gofakes3.Backend
	s3       http.Handler
	onDisk   bool
	server   http.Server
	serving  sync.WaitGroup
	throttle *rate.Limiter // for the state Throttling

	mu       sync.Mutex
	state    State
	full     bool
	changed  chan struct{}
	requests map[string]int
}

// New starts a Server in memory, which ends with the test.
func New(t testing.TB) *Server {
	t.Helper()
	s, err := Start(Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// Start starts a Server. The caller must close it.
func Start(cfg Config) (*Server, error) {
	s := &Server{backend: s3mem.New(), onDisk: cfg.Dir != "", changed: make(chan struct{}), requests: make(map[string]int)}
	s.throttle = rate.NewLimiter(2, 1)
	if s.onDisk {
		dir, err := filepath.Abs(cfg.Dir)
		if err = errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
			return nil, err
		}
		files, err := s3afero.FsPath(dir, 0)
		if err != nil {
			return nil, err
		}
		if s.backend, err = s3afero.MultiBucket(files); err != nil {
			return nil, err
		}
	}
	if err := s.backend.CreateBucket(Bucket); err != nil && !gofakes3.IsAlreadyExists(err) {
		return nil, err
	}
	if cfg.Addr == "" {
		cfg.Addr = "127.0.0.1:0"
	}
	listener, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}
	s.Endpoint = "http://" + listener.Addr().String()
	s.URL = fmt.Sprintf("s3://%s?endpoint=%s", Bucket, s.Endpoint)
	s.s3 = gofakes3.New(s.backend, gofakes3.WithTimeSkewLimit(0)).Server() // chaos moves the clocks of nodes
	s.server.Handler = s
	s.serving.Go(func() { _ = s.server.Serve(listener) }) // it ends with Close
	return s, nil
}

// Close ends the server and its connections.
func (s *Server) Close() {
	_ = s.server.Close() // nothing depends on it
	s.Set(Failing)
	s.serving.Wait()
}

// Set changes the state, also for the requests that hang.
func (s *Server) Set(state State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = state
	close(s.changed)
	s.changed = make(chan struct{})
}

// SetFull makes the server refuse new objects with 507 in every state, as MinIO does when its disks are full.
func (s *Server) SetFull(full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = full
}

// Object returns the content of an object, in any state of the server.
func (s *Server) Object(name string) ([]byte, error) {
	object, err := s.backend.GetObject(Bucket, name, nil)
	if err != nil {
		return nil, err
	}
	defer object.Contents.Close()
	return io.ReadAll(object.Contents)
}

// Put creates or replaces an object, in any state of the server.
func (s *Server) Put(name string, content []byte) error {
	header := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)} // clients insist on it
	_, err := s.backend.PutObject(Bucket, name, header, bytes.NewReader(content), int64(len(content)), nil)
	return err
}

// Delete removes an object, in any state of the server.
func (s *Server) Delete(name string) error {
	_, err := s.backend.DeleteObject(Bucket, name)
	return err
}

// Requests returns how many requests have arrived, by their method. A list counts as GET.
func (s *Server) Requests() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.requests)
}

// Names returns the names of all objects, in any state of the server.
func (s *Server) Names() (names []string, err error) {
	list, err := s.backend.ListBucket(Bucket, &gofakes3.Prefix{}, gofakes3.ListBucketPage{})
	if err != nil {
		return nil, err
	}
	for _, object := range list.Contents {
		names = append(names, object.Key)
	}
	return names, nil
}

// ServeHTTP answers a request, so that a test can put a handler of its own in front of the server.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests[r.Method]++
	refused := s.full && r.Method == http.MethodPut
	s.mu.Unlock()
	if refused {
		_, _ = io.Copy(io.Discard, r.Body) // otherwise the client may see a broken connection instead of the status
		w.WriteHeader(http.StatusInsufficientStorage)
		fmt.Fprint(w, "<Error><Code>StorageFull</Code><Message>The test has filled the store.</Message></Error>")
		return
	}
	switch s.await(r) {
	case Failing, Hanging:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, "<Error><Code>ServiceUnavailable</Code><Message>The test has made the store fail.</Message></Error>")
	case Throttling:
		if s.throttle.Allow() {
			s.serve(w, r)
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>")
	case Mute:
		s.serve(discard{}, r)
		panic(http.ErrAbortHandler)
	default:
		s.serve(w, r)
	}
}

// await returns the state once it is not Hanging, or when the client has left.
func (s *Server) await(r *http.Request) State {
	for {
		s.mu.Lock()
		state, changed := s.state, s.changed
		s.mu.Unlock()
		if state != Hanging {
			return state
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return state
		}
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if s.onDisk && r.ContentLength > 0 { // that backend locks the whole store while it waits for a body
		body := make([]byte, r.ContentLength)
		if _, err := io.ReadFull(r.Body, body); err != nil {
			panic(http.ErrAbortHandler)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	s.s3.ServeHTTP(w, r)
}

// discard drops an answer.
type discard struct{}

func (discard) Header() http.Header         { return http.Header{} }
func (discard) WriteHeader(int)             {}
func (discard) Write(p []byte) (int, error) { return len(p), nil }
