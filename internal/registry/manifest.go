package registry

import (
	"context"
	_ "crypto/sha256" // Package digest accepts only the algorithms that are linked into the program.
	_ "crypto/sha512"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"ecs/internal/outage"
)

const (
	// checkTokenWithin is the maximum age of a token with which Resolve checks a caller's access. Some tokens are valid
	// for hours, and would hide that the caller's password was revoked.
	checkTokenWithin = 30 * time.Second
	// noHeadFor is how long a repository's tags are resolved by GET after HEAD has given a wrong digest.
	noHeadFor = 5 * time.Minute
	// maxCachedManifest is the size in bytes up to which a Client keeps a manifest.
	maxCachedManifest = 64 << 10
)

// manifestTypes lists the media types of the manifests and indexes that this package can read.
var manifestTypes = []string{
	"application/vnd.docker.distribution.manifest.v2+json",
	"application/vnd.docker.distribution.manifest.list.v2+json",
	"application/vnd.oci.image.manifest.v1+json",
	"application/vnd.oci.image.index.v1+json",
}

// ErrResolveAgain is wrapped by an error of Repository.Image if the registry does not serve the digest that it has
// named for a tag. Another call of Resolve may then give a digest that works.
var ErrResolveAgain = errors.New("the registry does not serve the digest that it has named")

// manifestKey identifies a cached manifest. It includes the caller and the repository, because a manifest may be
// private.
type manifestKey struct{ caller, registry, path, digest string }

// manifest holds the fields of an image manifest or of an index. An index lists the manifests for several platforms.
type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	Manifests     []Descriptor `json:"manifests"`
	Config        Descriptor   `json:"config"`
	Layers        []Descriptor `json:"layers"`
}

// Descriptor refers to a manifest, a configuration or a layer.
type Descriptor struct {
	MediaType string `json:"mediaType"`
	Digest    string `json:"digest"`
	// Size is the number of bytes that the manifest states. Docker Engine accepts a wrong number.
	Size     int64     `json:"size"`
	Platform *platform `json:"platform"`
	// URLs lists other servers that have a layer which the registry may lack, called a foreign layer.
	URLs []string `json:"urls"`
}

// Resolved is the result of Repository.Resolve.
type Resolved struct {
	Digest string
	// Counted means that the registry may have counted the request as a pull. It does not if it supports HEAD.
	Counted bool
}

// Resolve returns the digest of the Target's image. Success proves that the caller may pull the image.
//
// Resolve retries for outage.FailingFor if retry is set, and tries only once otherwise.
func (r *Repository) Resolve(ctx context.Context, retry bool) (resolved Resolved, _ error) {
	op := operation{byTag: !isDigest(r.target.Reference)}
	if retry {
		op.patience = outage.FailingFor
	}
	op.try = func(ctx context.Context, s *server, _ *outage.Request) (err error) {
		resolved, err = r.resolveAt(ctx, s)
		return err
	}
	err := r.run(ctx, op)
	return resolved, err
}

func (r *Repository) resolveAt(ctx context.Context, s *server) (Resolved, error) {
	reference := r.target.Reference
	if time.Now().After(s.account.repository(r.target.Path).noHeadUntil) {
		resp, err := s.send(ctx, r.manifestRequest(http.MethodHead, reference, checkTokenWithin))
		if err != nil && !mayDifferForGet(err) {
			return Resolved{}, err
		}
		if err == nil {
			discard(resp)
			named := resp.Header.Get("Docker-Content-Digest")
			if isDigest(named) && (named == reference || !isDigest(reference)) {
				return Resolved{Digest: named}, nil
			}
		}
	}
	_, computed, err := r.getManifest(ctx, s, reference, checkTokenWithin)
	return Resolved{Digest: computed, Counted: true}, err
}

// mayDifferForGet reports whether a GET request may succeed although HEAD has failed with err. Proxies and registries
// refuse HEAD with all kinds of statuses.
func mayDifferForGet(err error) bool {
	failed, responded := errors.AsType[*statusError](err)
	if !responded || errors.As(err, new(loginError)) {
		return false
	}
	return failed.retryAfter == 0 || !failed.temporary()
}

func (r *Repository) manifestRequest(method, reference string, tokenWithin time.Duration) request {
	// Some registries read only the first line of the header, and others expect one type on each line.
	accept := append([]string{strings.Join(manifestTypes, ", ")}, manifestTypes...)
	return request{
		method:      method,
		path:        "/" + r.target.Path + "/manifests/" + reference,
		header:      http.Header{"Accept": accept},
		tokenWithin: tokenWithin,
	}
}

// getManifest requests a manifest by its tag or digest from one server, and returns it with its digest.
func (r *Repository) getManifest(ctx context.Context, s *server, reference string, tokenWithin time.Duration) (
	body []byte, resolved string, _ error) {
	resp, err := s.send(ctx, r.manifestRequest(http.MethodGet, reference, tokenWithin))
	if err != nil {
		return nil, "", err
	}
	body, err = readDocument(resp)
	if err != nil {
		return nil, "", err
	}
	// The content decides what a document is, because registries send all kinds of Content-Type.
	var m manifest
	unreadable := json.Unmarshal(body, &m)
	if m.SchemaVersion == 1 || strings.Contains(resp.Header.Get("Content-Type"), "manifest.v1+prettyjws") {
		return nil, "", r.target.Invalid("its manifest has the old schema 1, which current engines don't support", nil)
	}
	switch {
	case isDigest(reference) && hasDigest(body, reference):
		resolved = reference
	case unreadable != nil || m.Manifests == nil && m.Config.Digest == "":
		return nil, "", errWrongContent
	case isDigest(reference):
		return nil, "", r.target.Damaged("sends a corrupt manifest", nil)
	default:
		resolved = digest.FromBytes(body).String()
	}
	r.client.registries.Add(s.Host, struct{}{})
	if len(body) <= maxCachedManifest {
		r.client.manifests.Add(r.manifestKey(resolved), body)
	}
	return body, resolved, nil
}

func (r *Repository) manifestKey(digest string) manifestKey {
	return manifestKey{caller: r.target.Caller, registry: r.target.Registry, path: r.target.Path, digest: digest}
}

// manifest returns the manifest or index with a digest.
func (r *Repository) manifest(ctx context.Context, wanted string) (m manifest, _ error) {
	body, cached := r.client.manifests.Get(r.manifestKey(wanted))
	if !cached {
		try := func(ctx context.Context, s *server, _ *outage.Request) (err error) {
			body, _, err = r.getManifest(ctx, s, wanted, 0)
			return err
		}
		if err := r.run(ctx, operation{try: try, patience: outage.FailingFor}); err != nil {
			return m, err
		}
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return m, r.target.Invalid("its manifest can't be read", err)
	}
	return m, nil
}

// distrustHead handles the failure to read the manifest whose digest Resolve has returned. Some proxies name a wrong
// digest in their response to HEAD, or serve manifests only by their tags. If that may be the cause, distrustHead makes
// Resolve use GET for noHeadFor, and adds ErrResolveAgain to the error.
func (r *Repository) distrustHead(err error) error {
	failure, ok := errors.AsType[*Error](err)
	if !ok || isDigest(r.target.Reference) || !failure.Repairable && !hasStatus(err, http.StatusNotFound) {
		return err
	}
	until := time.Now().Add(noHeadFor)
	for _, s := range r.servers {
		s.account.updateRepository(r.target.Path, func(state *repositoryState) { state.noHeadUntil = until })
	}
	again := *failure
	again.Err = ErrResolveAgain
	return &again
}

// isDigest reports whether text is a valid digest, such as "sha256:" and 64 hexadecimal digits.
func isDigest(text string) bool { return digest.Digest(text).Validate() == nil }

// hasDigest reports whether content has the digest wanted, which must be valid.
func hasDigest(content []byte, wanted string) bool {
	return digest.Digest(wanted).Algorithm().FromBytes(content).String() == wanted
}
