package loopback

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// maxSilence is how long the engine may send nothing, for example because a firewall drops its packets or
// because other pushes occupy it.
const maxSilence = 5 * time.Second

var (
	// errDone ends a push that has brought all that was wanted.
	errDone = errors.New("the push is no longer needed")
	// errHold leaves a request without an answer until the push ends.
	errHold   = errors.New("the request gets no response")
	errSilent = errors.New("the engine sends nothing")
)

// receiver decides what a registry takes from a push. An error other than errHold ends the push.
type receiver struct {
	blob    func(body io.Reader) error
	observe func(event) error
}

// registry serves one push. It returns no content, and takes nothing from those who do not know its repository.
type registry struct {
	receiver
	repository string
	end        context.CancelCauseFunc
	silence    *time.Timer
	progress   io.Writer
	received   sync.Map     // the digests of finished uploads, which the engine asks for afterwards
	serving    sync.RWMutex // each request holds it for reading; it stays locked after the push
}

// pushTo pushes the image to a new registry. It succeeds if the receiver returns errDone, and calls it no more after it has returned.
func (s *source) pushTo(ctx context.Context, to receiver) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	r := &registry{receiver: to, repository: "ecsctl-push/" + strings.ToLower(rand.Text()), end: end, progress: s.Progress,
		silence: time.AfterFunc(maxSilence, func() { end(errSilent) })}
	defer r.silence.Stop()
	server := &http.Server{ReadHeaderTimeout: maxSilence,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) { r.serve(ctx, w, q) })}
	var accepting sync.WaitGroup
	accepting.Go(func() { end(server.Serve(listener)) })

	end(s.push(ctx, listener.Addr().String()+"/"+r.repository+":latest", to.observe))
	_ = server.Close() // nothing more is expected from any connection
	accepting.Wait()
	r.serving.Lock()
	if err := context.Cause(ctx); !errors.Is(err, errDone) {
		return err
	}
	return nil
}

// serve answers a request. ctx ends with the push.
func (r *registry) serve(ctx context.Context, w http.ResponseWriter, q *http.Request) {
	path, prefix := q.URL.Path, "/v2/"+r.repository+"/"
	if path == "/v2/" {
		return
	}
	if subtle.ConstantTimeCompare([]byte(path[:min(len(path), len(prefix))]), []byte(prefix)) == 0 || !r.serving.TryRLock() {
		http.NotFound(w, q)
		return
	}
	defer r.serving.RUnlock()
	r.silence.Reset(maxSilence)
	status, err := r.answer(w.Header(), q, path[len(prefix):])
	if err == nil {
		w.WriteHeader(status)
		return
	}
	if !errors.Is(err, errHold) {
		r.end(err)
	}
	<-ctx.Done()
	// Engines try again after most other errors.
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w, `{"errors":[{"code":"DENIED","message":"ecsctl needs no more of this image"}]}`) // the engine may have left
}

func (r *registry) answer(header http.Header, q *http.Request, path string) (status int, err error) {
	body := io.TeeReader(q.Body, r)
	switch kind, name, _ := strings.Cut(path, "/"); q.Method + " " + kind {
	case "HEAD blobs":
		if _, ok := r.received.Load(name); ok {
			header.Set("Content-Type", "application/octet-stream")
			header.Set("Content-Length", "1")
			return http.StatusOK, nil
		}
	case "POST blobs", "PATCH blobs":
		header.Set("Location", q.URL.Path)
		header.Set("Docker-Upload-UUID", "upload")
		header.Set("Range", "0-0") // the engine needs the size only for the manifest
		if q.Method == http.MethodPatch {
			err = r.blob(body)
		}
		return http.StatusAccepted, err
	case "PUT blobs":
		digest := q.URL.Query().Get("digest")
		header.Set("Docker-Content-Digest", digest)
		if q.ContentLength != 0 {
			err = r.blob(body)
		}
		r.received.Store(digest, true)
		return http.StatusCreated, err
	case "PUT manifests":
		return 0, errPushEnded
	}
	return http.StatusNotFound, nil
}

// Write notes that bytes have arrived.
func (r *registry) Write(p []byte) (int, error) {
	r.silence.Reset(maxSilence)
	return r.progress.Write(p)
}
