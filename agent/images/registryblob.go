package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	regtransport "github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"ecs/internal/task"
	"ecs/internal/wait"
)

// A failing download is tried again after each outagePause. It ends when 1/outagePart of Config.StallAfter has passed without a
// try that has gained worthResuming bytes.
const outagePause, outagePart, worthResuming = time.Second, 3, 1 << 20

// errRedirected hides how the server failed, because a caller's own registry can redirect to any private address.
var errRedirected = errors.New("the server to which it redirects downloads has not sent a part of the image; try again later")

// registryBlob is a layer or a configuration in a registry.
type registryBlob struct {
	images *Images
	ref    reference
	auth   *task.RegistryAuth
	digest string
	size   int64 // as the manifest says, which Docker Engine does not insist on
	limit  int64 // more bytes are cut off
}

// copy writes the blob, but does not check its digest. A download that breaks continues where it was, also from another
// source. The error is a *runtime.Failure unless ctx has ended or the engine does not tell its settings.
func (b registryBlob) copy(ctx context.Context, to io.Writer) error {
	var done counter
	for since := time.Now(); ; {
		before := done.Load()
		err := b.images.ask(ctx, b.ref, b.auth, func(soon context.Context, s *source) error {
			s.transport.awaitSlowly()
			authorized, err := regtransport.NewWithContext(soon, s.repo.Registry, s.who, s.transport, []string{s.repo.Scope(regtransport.PullScope)})
			if err != nil {
				return err
			}
			from := url.URL{Scheme: s.repo.Scheme(), Host: s.repo.RegistryStr(), Path: "/v2/" + s.repo.RepositoryStr() + "/blobs/" + b.digest}
			return b.copyFrom(ctx, authorized, from, done.Load(), io.MultiWriter(to, &done))
		})
		if errors.Is(err, errStalled) {
			return stalled(b.ref, b.images.cfg.StallAfter)
		}
		if done.Load()-before >= worthResuming {
			since = time.Now()
		}
		if outcome(err) != task.ImageUnavailable || time.Since(since) > b.images.cfg.StallAfter/outagePart || wait.Sleep(ctx, outagePause) != nil {
			return err
		}
	}
}

// copyFrom writes the blob from an offset on, with one request.
func (b registryBlob) copyFrom(ctx context.Context, via http.RoundTripper, from url.URL, offset int64, to io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := b.images.cfg.StallAfter
	silence := time.AfterFunc(patience, func() { cancel(errStalled) })
	defer silence.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from.String(), nil)
	if err != nil {
		return err
	}
	if req.Header.Set("Accept-Encoding", "identity"); offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	elsewhere := false
	client := http.Client{Transport: via, CheckRedirect: func(next *http.Request, earlier []*http.Request) error {
		if elsewhere = next.URL.Host != from.Host; elsewhere || next.URL.Scheme != earlier[0].URL.Scheme {
			next.Header.Del("Authorization") // Go would pass it to another port or a subdomain
		}
		if next.Header.Del("Referer"); len(earlier) >= 10 {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	resp, err := client.Do(req)
	if err == nil {
		defer resp.Body.Close()
		err = b.copyBody(resp, watchedReader{resp.Body, silence, patience}, offset, to)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && elsewhere:
		if failed, ok := errors.AsType[*url.Error](err); ok {
			err = failed.Err // the address may be signed
		}
		b.images.cfg.Log.Info("a redirected download has failed", "image", b.ref.asked, "err", cause{err})
		return errRedirected
	}
	return err
}

func (b registryBlob) copyBody(resp *http.Response, body io.Reader, offset int64, to io.Writer) error {
	err := regtransport.CheckError(resp, http.StatusOK, http.StatusPartialContent)
	if err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK { // the server has ignored the range
		_, err = io.CopyN(io.Discard, body, offset)
	}
	if err == nil {
		var n int64
		if n, err = io.Copy(to, io.LimitReader(body, b.limit-offset)); err == nil && resp.ContentLength < 0 && offset+n < b.size {
			err = io.ErrUnexpectedEOF
		}
	}
	if err != nil {
		return &net.OpError{Op: "download", Err: err}
	}
	return nil
}

// watchedReader lets a timer run only while it waits for data, so that a slow disk does not count as a silent registry.
type watchedReader struct {
	from     io.Reader
	silence  *time.Timer
	patience time.Duration
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.silence.Reset(r.patience)
	defer r.silence.Stop()
	return r.from.Read(p)
}
