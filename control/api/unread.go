package api

import (
	"io"
	"net/http"
	"sync"

	"ecs/control/api/e2b"
	"ecs/control/api/limit"
)

const (
	// maxUnread is how many bytes of unread bodies an owner that is alone can make this node hold.
	maxUnread = 256 << 20
	// freeBody is the size of bodies that are never refused.
	freeBody = 32 << 10
)

// reserveUnread reserves what the HTTP/2 server may buffer of a body, until that has been read or release is
// called. The server takes a whole window from the client even while an upload waits for its container.
func reserveUnread(budget *limit.Budget, r *http.Request, owner string) (release func(), err error) {
	size := min(r.ContentLength, streamWindow)
	if size < 0 {
		size = streamWindow
	}
	readAtOnce := e2b.Owns(r) && r.URL.Path != "/files" // these calls may have no length, and a kill must get through
	if r.ProtoMajor < 2 || size <= freeBody || readAtOnce {
		return func() {}, nil
	}
	if !budget.Reserve(owner, size) {
		return nil, budget.Refusal(owner, "memory for uploads", "send fewer at once")
	}
	release = sync.OnceFunc(func() { budget.Release(owner, size) })
	r.Body = &reservedBody{r.Body, release}
	return release, nil
}

type reservedBody struct {
	io.ReadCloser
	release func()
}

// Read implements io.Reader.
func (b *reservedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.release()
	}
	return n, err
}
