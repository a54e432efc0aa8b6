package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Client calls the service through any of its control nodes. Calls are repeated: after a
// connection error, a 503, or a proxy's 502 or 504, the next endpoint is tried at once. When
// all have failed they are tried again, not before the answer's Retry-After, until the call's
// context ends or the client's timeout (WithPatience) has passed. If the wait would be longer
// than that, the call fails at once, with the time in Problem.RetryAfter. They are not tried
// again if no endpoint has a trusted certificate.
//
// MakeKey and MakeToken create something new each time. They are repeated
// only if nothing can have been created; otherwise the error is an *Uncertain.
//
// A Client may be used concurrently. Errors that the service returned are *Problem. So is the error for a request with
// text that is not UTF-8, which is never sent.
type Client struct {
	endpoints   []string
	key, secret string
	credentials func(context.Context) (key, secret string) // may be nil
	http        *http.Client
	upgrades    *http.Client // HTTP/1.1 only, for WebSockets and uploads
	timeout     time.Duration
	waitNotice  func(task, because string) // may be nil
	showImage   func(task string, p *ImageProgress)
	last        atomic.Uint32 // the endpoint that answered last
	warnings    warnings
	feeds       sync.Map          // from feedKey to *feed
	notice      func(text string) // may be nil
}

// Option changes a Client.
type Option func(*Client)

// WithTransport replaces the HTTP transport.
func WithTransport(t http.RoundTripper) Option { return func(c *Client) { c.http.Transport = t } }

// WithRoots verifies the service's certificate with these authorities instead of the
// system's. It works only with the client's own transport.
func WithRoots(roots *x509.CertPool) Option {
	return func(c *Client) {
		if t, ok := c.http.Transport.(*http.Transport); ok {
			t.TLSClientConfig = &tls.Config{RootCAs: roots}
		}
	}
}

// WithPatience sets how long a call is repeated while no endpoint can serve it. The
// default of 20s is much longer than the election of a leader takes.
func WithPatience(d time.Duration) Option { return func(c *Client) { c.timeout = d } }

// WithNotice has show called for each response with HeaderNotice, before the call returns.
func WithNotice(show func(text string)) Option { return func(c *Client) { c.notice = show } }

// WithCredentials has get called before each request, for a key and secret that replace those of New. It lets a client
// outlast a short-lived Credential. get may be called concurrently.
func WithCredentials(get func(context.Context) (key, secret string)) Option {
	return func(c *Client) { c.credentials = get }
}

// New returns a client of the control nodes at endpoints, such as
// "http://127.0.0.1:8448". It opens no connection.
func New(endpoints []string, key, secret string, options ...Option) (*Client, error) {
	c := &Client{key: key, secret: secret, timeout: 20 * time.Second,
		http: &http.Client{Transport: transport(), CheckRedirect: checkRedirect}}
	for i, e := range endpoints {
		if u, err := url.Parse(e); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			// The text is not quoted, because it may contain a password.
			return nil, fmt.Errorf(`endpoint %d is not a valid URL: write it like "http://127.0.0.1:8448"`, i+1)
		}
		c.endpoints = append(c.endpoints, strings.TrimRight(e, "/"))
	}
	if len(c.endpoints) == 0 {
		return nil, errors.New("no endpoint given")
	}
	for _, o := range options {
		o(c)
	}
	c.upgrades = c.http
	if t, ok := c.http.Transport.(*http.Transport); ok {
		t = t.Clone()
		t.ForceAttemptHTTP2, t.Protocols = false, new(http.Protocols)
		t.Protocols.SetHTTP1(true)
		if t.TLSClientConfig != nil {
			// The clone would still offer HTTP/2 in the handshake, and the service would choose it.
			t.TLSClientConfig.NextProtos = nil
		}
		c.upgrades = &http.Client{Transport: t}
	}
	return c, nil
}

// vanishedAfter is how long a connection to a node that no longer answers is used.
const vanishedAfter = 20 * time.Second

// transport detects that a node has vanished, whether it waits for the node's answer or
// sends a request to it. Load balancers that only forward packets keep such connections.
func transport() *http.Transport {
	dialer := &net.Dialer{
		Timeout:         5 * time.Second,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3},
		// The kernel sends no keepalive probes while sent data is unconfirmed.
		Control: limitUnconfirmed,
	}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dialer.DialContext,
		TLSHandshakeTimeout: 5 * time.Second,
		ForceAttemptHTTP2:   true,
		MaxIdleConnsPerHost: 100,
		IdleConnTimeout:     50 * time.Second, // the service closes idle ones after 60 s
		// A request with files waits for the task to be ready before it sends them.
		ExpectContinueTimeout: time.Minute,
		// All calls share one HTTP/2 connection, so a dead one must be noticed early.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 5 * time.Second},
	}
}

// KeyID returns the API key with which the client calls, without its secret.
func (c *Client) KeyID() string { return c.key }

// Close closes idle connections.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	c.upgrades.CloseIdleConnections()
}

// Endpoint is one control node, for a call that Client has no method for.
type Endpoint struct {
	URL    string
	HTTP   *http.Client // uses HTTP/1.1 only
	Header http.Header  // authentication and correlation id
}

// Reach calls try with one endpoint after the other, in the same way as all calls, until
// it succeeds or repeating cannot help.
func (c *Client) Reach(ctx context.Context, try func(context.Context, Endpoint) error) error {
	return c.repeat(ctx, c.timeout, func(endpoint string) error {
		req, err := http.NewRequest(http.MethodGet, endpoint, nil)
		if err != nil {
			return err
		}
		c.mark(ctx, req)
		return try(ctx, Endpoint{URL: endpoint, HTTP: c.upgrades, Header: req.Header})
	})
}

// Elsewhere makes the next call start with another endpoint.
func (c *Client) Elsewhere() { c.last.Add(1) }

type cidKey struct{}

// WithCID sets the correlation id of calls made with the returned context.
func WithCID(ctx context.Context, cid string) context.Context {
	return context.WithValue(ctx, cidKey{}, cid)
}

// call is one request. It is repeated until it is answered.
type call struct {
	method, path string
	query        url.Values
	header       http.Header
	body         []byte
	// open replaces body, unless it is nil. It returns the same size bytes for each try.
	open func() io.ReadCloser
	size int64
	// from is encoded as JSON and becomes the body, unless it is nil.
	from any
	// wait is how long the service may delay the answer.
	wait time.Duration
	// timeout replaces that of the client, unless it is 0.
	timeout time.Duration
	// once: the call creates something each time it arrives. It is not repeated if it may
	// have arrived.
	once bool
	// doubt adds HeaderRepeatedAfter to retries. Only calls that start a command have one.
	doubt *doubt
	// into receives a JSON answer. If it is nil, the response itself is returned with its
	// body open.
	into any
}

// noTimeout has a call try each endpoint once.
const noTimeout time.Duration = -1

// Uncertain is the error of a call that was not repeated because it may have succeeded.
type Uncertain struct{ Err error }

// Error implements error.
func (e *Uncertain) Error() string {
	return "the request may have succeeded, so it was not retried: " + e.Err.Error()
}

// Unwrap returns the error of the call.
func (e *Uncertain) Unwrap() error { return e.Err }

// uncertain reports whether a failed request may have changed something. It did not if no
// connection was made or the service answered that it refused.
func uncertain(err error) bool {
	if p, ok := errors.AsType[*Problem](err); ok {
		wasRefused := p.Code == CodeNoLeader || p.Code == CodeBusy || p.Code == CodeNoAuthority || p.Code == CodeNotYet
		return p.Renew || p.Status >= http.StatusInternalServerError && !wasRefused
	}
	return !dialFailed(err) && !errors.As(err, new(*tls.CertificateVerificationError))
}

func dialFailed(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

// answerWithin is how long the service may take to answer in addition to call.wait.
const answerWithin = 30 * time.Second

// do repeats the call until it is answered. The response's body is open only if call.into
// is nil.
func (c *Client) do(ctx context.Context, q call) (resp *http.Response, err error) {
	if q.from != nil {
		if q.body, err = encode(q.from); err != nil {
			return nil, err
		}
	}
	err = c.repeat(ctx, cmp.Or(q.timeout, c.timeout), func(endpoint string) error {
		resp, err = c.once(ctx, endpoint, q)
		if err != nil && q.once && uncertain(err) {
			return &Uncertain{err}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if text := resp.Header.Get(HeaderNotice); text != "" && c.notice != nil {
		c.notice(text)
	}
	return resp, nil
}

// repeat tries endpoints until one succeeds, repeating cannot help, or the timeout has passed.
func (c *Client) repeat(ctx context.Context, timeout time.Duration, try func(endpoint string) error) error {
	deadline := time.Now().Add(timeout)
	for round := 0; ; round++ {
		pause, err := c.round(ctx, try)
		if err == nil || pause < 0 {
			return err
		}
		if p, ok := errors.AsType[*Problem](err); ok && p.Renew { // The service was serving the request until now.
			deadline = time.Now().Add(timeout)
		}
		pause = max(pause, backoff(round))
		if time.Now().Add(pause).After(deadline) {
			return err
		}
		if ended := sleep(ctx, pause); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

// round tries every endpoint once, starting with the one that answered last. A negative
// pause means that repeating cannot help. If all endpoints fail, it prefers the error of
// a reachable one, such as no_leader, to a failure to connect.
func (c *Client) round(ctx context.Context, try func(endpoint string) error) (pause time.Duration, err error) {
	first, untrusted := c.last.Load(), 0
	var ofReached error
	for i := range uint32(len(c.endpoints)) {
		n := (first + i) % uint32(len(c.endpoints))
		err = try(c.endpoints[n])
		if err == nil {
			c.last.Store(n)
			return 0, nil
		}
		if ctx.Err() != nil || errors.As(err, new(*Uncertain)) {
			return -1, err
		}
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			untrusted++
		}
		if !dialFailed(err) {
			ofReached = err
		}
		if p, ok := errors.AsType[*Problem](err); ok {
			switch {
			case p.Status == http.StatusTooManyRequests || p.Code == CodeQueueFull:
				return p.RetryAfter, err // the limit applies at every node, so the others are not tried
			case !p.temporary():
				return -1, err
			}
			pause = max(pause, p.RetryAfter)
		}
	}
	if untrusted == len(c.endpoints) {
		return -1, err
	}
	if ofReached != nil {
		return pause, ofReached
	}
	return pause, err
}

func (c *Client) once(ctx context.Context, endpoint string, q call) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	limit := time.AfterFunc(q.wait+answerWithin, func() { cancel(errors.New("the service did not respond in time")) })
	resp, err := c.send(ctx, endpoint, q)
	if err == nil && q.into != nil {
		err = readJSON(resp, q.into)
	}
	if err == nil && q.into == nil {
		limit.Stop() // a stream may last longer
		resp.Body = &stream{ReadCloser: resp.Body, cancel: cancel}
		return resp, nil
	}
	limit.Stop()
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", err, context.Cause(ctx))
	}
	cancel(nil)
	return resp, err
}

func (c *Client) send(ctx context.Context, endpoint string, q call) (*http.Response, error) {
	target := endpoint + q.path
	if len(q.query) > 0 {
		target += "?" + q.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, q.method, target, bytes.NewReader(q.body))
	if err != nil {
		return nil, err
	}
	if q.open != nil {
		req.Body, req.ContentLength = q.open(), q.size
		req.GetBody = func() (io.ReadCloser, error) { return q.open(), nil }
	}
	maps.Copy(req.Header, q.header)
	if q.body != nil && req.Header.Get("Content-Type") == "" {
		req.Header.Set("Content-Type", "application/json")
	}
	q.doubt.tell(req.Header)
	c.mark(ctx, req)
	began := time.Now()
	resp, err := c.http.Do(req)
	if err == nil && resp.StatusCode >= http.StatusBadRequest {
		err = ReadProblem(resp)
	}
	q.doubt.note(began, resp, err)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// mark sets the headers that identify the caller and the request.
func (c *Client) mark(ctx context.Context, req *http.Request) {
	if cid, _ := ctx.Value(cidKey{}).(string); cid != "" {
		req.Header.Set(HeaderCID, cid)
	}
	key, secret := c.key, c.secret
	if c.credentials != nil {
		key, secret = c.credentials(ctx)
	}
	req.SetBasicAuth(key, secret)
	req.Header.Set("User-Agent", "ecs-go") // a cluster keeps large files by default only if Go's own is replaced
}

// stream cancels its request's context when it is closed.
type stream struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (s *stream) Close() error {
	err := s.ReadCloser.Close()
	s.cancel(nil)
	return err
}

func readJSON(resp *http.Response, into any) error {
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		return fmt.Errorf("read the response to %s: %w", resp.Request.URL.Path, err)
	}
	return nil
}

// ReadProblem reads the error of an answer, also of one written by a proxy, and closes
// its body.
func ReadProblem(resp *http.Response) error {
	defer resp.Body.Close()
	const most = 1 << 20
	body, _ := io.ReadAll(io.LimitReader(resp.Body, most)) // a partial body is good enough
	p := new(Problem)
	if json.Unmarshal(body, p) != nil || p.Code == "" {
		p = &Problem{Title: resp.Status, Detail: explainBare(resp), CID: resp.Header.Get(HeaderCID)}
	}
	p.Status = resp.StatusCode
	p.RetryAfter = retryAfter(resp.Header.Get("Retry-After"), time.Now())
	return p
}

// retryAfter reads a Retry-After header. The service sends seconds, but a proxy may send
// a date.
func retryAfter(text string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	return max(0, at.Sub(now))
}

// backoff grows from 100 ms to 2 s, with jitter so that clients that lost the same node
// do not all return at once.
func backoff(round int) time.Duration {
	ceiling := min(100*time.Millisecond<<min(round, 10), 2*time.Second)
	n, err := rand.Int(rand.Reader, big.NewInt(int64(ceiling)))
	if err != nil {
		return ceiling
	}
	return ceiling/2 + time.Duration(n.Int64())/2
}

func newKey() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails, see crypto/rand
	return hex.EncodeToString(b)
}
