package api

import (
	"net/http"
	"time"

	"ecs/control/connlimit"
)

// Limits of a connection. They also limit how long a slow client can occupy one.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 30 * time.Second // for a whole request; handlers that wait remove the deadline after they have read it
	idleTimeout       = 60 * time.Second
	maxHeaderBytes    = 16 << 10
	maxStreams        = 100 // of one HTTP/2 connection
)

// ProxiedIdleTimeout is the IdleTimeout of a server behind trusted proxies. A proxy must
// close an idle connection first: if the server does, a request may already be on its way,
// and the caller gets 502. Google's application load balancers keep connections for 600 s
// and ask for more than that (https://cloud.google.com/load-balancing/docs/https, "Timeouts
// and retries").
const ProxiedIdleTimeout = 620 * time.Second

// NewServer returns a server that limits slow and idle clients. It has no write timeout,
// because that would end long polls. Instead, each write has a deadline.
func NewServer(handler http.Handler) *http.Server {
	s := &http.Server{
		Handler:           refuseTwoLengths(handler),
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
	}
	(&connTracker{idle: connlimit.NewWithGrace(maxUnauthenticated, maxArriving, authenticateWithin)}).install(s)
	return s
}

// refuseTwoLengths refuses requests with several Content-Length headers. The HTTP/2
// server of Go accepts them and uses the first one; its HTTP/1 server refuses them, too.
func refuseTwoLengths(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header.Values("Content-Length")) > 1 {
			http.Error(w, "the request has more than one Content-Length", http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}
