package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// certsDir is fixed in the engine, which does not report it.
	certsDir = "/etc/docker/certs.d"
	// settingsMaxAge is short, because an operator who has reloaded the engine's settings
	// tries the image again at once.
	settingsMaxAge = 2 * time.Second
)

// Pull implements runtime.ImageStore. It has no time limit of its own, and the engine
// waits forever for a registry that does not answer. So the caller watches progress.
func (s *Images) Pull(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(arrived, size int64)) error {
	name, err := canonical(ref)
	if err != nil {
		return fmt.Errorf("pull: %w", err)
	}
	credentials, err := encodeAuth(name, auth)
	if err != nil {
		return fmt.Errorf("pull %s: %w", name, err)
	}
	stream, err := s.engine.client.ImagePull(ctx, name.String(), image.PullOptions{RegistryAuth: credentials})
	if err == nil {
		err = follow(stream, progress)
		stream.Close()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return &runtime.Failure{Outcome: task.PullTimedOut, Reason: fmt.Sprintf("image %s was not pulled in time", name), Err: ctx.Err()}
	case ctx.Err() != nil:
		return fmt.Errorf("pull %s: %w", name, context.Cause(ctx))
	}
	return pullError(name, err)
}

// Resolve implements runtime.ImageStore.
func (s *Images) Resolve(ctx context.Context, ref string, auth *task.RegistryAuth) (digest string, _ error) {
	name, err := canonical(ref)
	if err != nil {
		return "", fmt.Errorf("resolve: %w", err)
	}
	credentials, err := encodeAuth(name, auth)
	if err != nil {
		return "", fmt.Errorf("resolve %s: %w", name, err)
	}
	found, err := s.engine.client.DistributionInspect(ctx, name.String(), credentials)
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	if err != nil {
		return "", pullError(name, err)
	}
	return found.Descriptor.Digest.String(), nil
}

// encodeAuth returns credentials as the engine's API takes them. It returns "" if auth is nil.
func encodeAuth(name reference.Named, auth *task.RegistryAuth) (string, error) {
	if auth == nil {
		return "", nil
	}
	login := registry.AuthConfig{Username: auth.Username, Password: auth.Password,
		ServerAddress: reference.Domain(name)}
	if auth.Username == api.RegistryTokenUser {
		login = registry.AuthConfig{IdentityToken: auth.Password, ServerAddress: login.ServerAddress}
	}
	return registry.EncodeAuthConfig(login)
}

// pullMessage is one message in the stream of a pull or an import. Errors are messages
// too, sent long after the status code 200.
type pullMessage struct {
	ID       string `json:"id"` // of a layer, or empty
	Status   string `json:"status"`
	Stream   string `json:"stream"` // a line of text in the answer to a load
	Progress struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"` // 0: unknown
	} `json:"progressDetail"`
	Error       string `json:"error"`
	ErrorDetail struct {
		Message string `json:"message"`
	} `json:"errorDetail"`
}

// errStream is an error that the engine sent in such a stream.
type errStream struct{ text string }

func (e errStream) Error() string { return e.text }

// follow reads a pull's stream to its end. Only a new state of a layer, or more bytes of
// it, count as progress: with the containerd image store the engine repeats every layer's
// position ten times a second, even if the registry sends nothing.
func follow(stream io.Reader, progress func(arrived, size int64)) error {
	type state struct {
		status string
		bytes  int64
	}
	layers, sizes, total := map[string]state{}, map[string]int64{}, int64(0)
	arrived, done := map[string]int64{}, int64(0)
	return eachMessage(stream, func(m pullMessage) {
		if size := max(m.Progress.Total, m.Progress.Current); m.Status == "Downloading" && size > sizes[m.ID] {
			total += min(size-sizes[m.ID], math.MaxInt64-total) // a manifest may claim any size
			sizes[m.ID] = size
		}
		if m.Status == "Downloading" {
			done, arrived[m.ID] = done+m.Progress.Current-arrived[m.ID], m.Progress.Current
		} else if m.Status == "Download complete" {
			done, arrived[m.ID] = done+sizes[m.ID]-arrived[m.ID], sizes[m.ID]
		}
		now := state{m.Status, m.Progress.Current}
		if before, known := layers[m.ID]; !known || before != now {
			layers[m.ID] = now
			progress(min(done, total), total)
		}
	})
}

// eachMessage reads a stream to its end or to an error message in it.
func eachMessage(stream io.Reader, take func(pullMessage)) error {
	for in := json.NewDecoder(stream); ; {
		var m pullMessage
		err := in.Decode(&m)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the engine's progress: %w", err)
		}
		if text := m.ErrorDetail.Message; text != "" || m.Error != "" {
			text = cmp.Or(text, m.Error)
			return errStream{text}
		}
		take(m)
	}
}

// notTrusted is the reason for a registry whose certificate or lack of TLS the engine rejects. Unlike the other reasons
// for an unavailable registry, it does not go away by waiting.
const notTrusted = "the engine of this node does not trust the registry or its token service; see " + certsDir +
	" and the engine's insecure-registries"

// pullRules classify the engine's errors of failed pulls; the first match decides. The
// texts are the engine's own with the old image store and containerd's with the new one:
// see distribution/errors.go and daemon/containerd/registry_errors.go of moby, and
// core/remotes/docker of containerd. Status codes are not enough: a missing image is a
// 500 with one store and a 404 with the other, and errors after the first layer have
// none.
var pullRules = []struct {
	outcome task.Outcome
	reason  string
	is      func(error) bool // matches the status code, or nil
	texts   []string
}{
	{"", "", nil, []string{"no space left on device", "disk quota exceeded", "input/output error", "read-only file system", "failed to mount"}}, // the node's fault
	{task.ImageUnavailable, "it responds with a server error", nil, []string{"error parsing http"}},
	{task.ImageInvalid, "it has nothing for this platform", nil, []string{
		"no matching manifest for", "cannot be used on this platform", "does not match the specified platform", "no match for platform"}},
	{task.ImageInvalid, "a part of it is missing in the registry", nil, []string{
		"unknown blob", "blob unknown", "could not fetch content descriptor"}},
	{task.ImageInvalid, "the registry sent corrupt data or something else than an image", nil, []string{
		"filesystem layer verification failed", "verification failed for digest", "image config verification failed",
		"manifest verification failed", "archive/tar", "gzip: invalid", "zlib: invalid", "invalid tar header",
		"failed to register layer", "unsupported manifest media type", "unsupported media type", "missing signature key",
		"invalid character", "image did not match", "does not match digest", "digest mismatch", "layers from manifest don't match",
		"mediatype in manifest", "application/vnd",
		"unexpected commit digest", "unexpected commit size", "failed to extract layer", "wrong diff id", "diffids don't match",
		"mismatched image rootfs", "unexpected media type", "media-type:", "unrecognised mediatype"}},
	{task.ImageUnavailable, "its rate limit is reached", errdefs.IsResourceExhausted, []string{
		"toomanyrequests", "too many requests", "rate limit"}},
	{task.ImageDenied, "the registry denies access", credentialsRefused, []string{"unauthorized", "authentication required",
		"no basic auth credentials", "denied", "forbidden", "incorrect username or password", "authorization failed"}},
	{task.ImageNotFound, "it is not in the registry", errdefs.IsNotFound, []string{"manifest unknown", "name unknown",
		"repository name not known", "not found", "name_unknown", "manifest_unknown"}},
	{task.ImageUnavailable, notTrusted, nil, []string{"x509:", "server gave http response to https client"}},
	{task.ImageUnavailable, "it can't be reached", errdefs.IsUnavailable, []string{"no such host", "connection refused",
		"connection reset", "i/o timeout", "timeout exceeded", "timeout awaiting", "no route to host", "network is unreachable",
		"eof", "tls:", "server misbehaving", "received unexpected http status",
		"request canceled", "temporary failure in name resolution", "blob upload unknown",
		"unexpected status from", "error from registry", "failed to do request", "failed to fetch", "short read"}},
}

// credentialsRefused reports whether the status code means missing, wrong or insufficient
// credentials.
func credentialsRefused(err error) bool {
	return errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err)
}

// pullError classifies the failure of a pull.
func pullError(name reference.Named, err error) error {
	var stream errStream
	if !isRefusal(err) && !errors.As(err, &stream) {
		return fmt.Errorf("pull %s: %w", name, err) // the engine's own fault
	}
	text := engineText(err)
	// The repository's name may contain words such as "denied".
	low := strings.ToLower(strings.ReplaceAll(text, "/"+reference.Path(name), ""))
	for _, rule := range pullRules {
		known := rule.is != nil && rule.is(err) ||
			slices.ContainsFunc(rule.texts, func(t string) bool { return strings.Contains(low, t) })
		switch {
		case !known:
			continue
		case rule.outcome == "":
			return fmt.Errorf("pull %s: %w", name, err)
		}
		f := &runtime.Failure{Outcome: rule.outcome, Err: errors.New(text), Reason: rule.reason}
		if rule.outcome == task.ImageUnavailable && rule.reason != notTrusted {
			f.Blame = task.BlameSource
		}
		return f
	}
	return fmt.Errorf("pull %s: %w", name, err)
}

// PullSettings implements runtime.ImageStore.
func (s *Images) PullSettings(ctx context.Context) (runtime.PullSettings, error) {
	engine, err := s.engine.factsWithin(ctx, settingsMaxAge)
	if err != nil {
		return runtime.PullSettings{}, fmt.Errorf("read the engine's settings for registries: %w", err)
	}
	settings := pullSettingsOf(engine.Info)
	settings.LayerDirs = engine.layerDirs
	return settings, nil
}

func pullSettingsOf(engine system.Info) runtime.PullSettings {
	// The release that followed 20.10 is 23.0, which added zstd.
	s := runtime.PullSettings{Version: engine.ServerVersion, NoZstd: strings.HasPrefix(engine.ServerVersion, "20."), CertsDir: certsDir,
		HTTPProxy: engine.HTTPProxy, HTTPSProxy: engine.HTTPSProxy, NoProxy: engine.NoProxy}
	config := engine.RegistryConfig
	if config == nil {
		return s
	}
	s.Mirrors = config.Mirrors
	for name, index := range config.IndexConfigs {
		if !index.Secure {
			s.Insecure = append(s.Insecure, name)
		}
	}
	for _, cidr := range config.InsecureRegistryCIDRs {
		if network, err := netip.ParsePrefix(cidr.String()); err == nil {
			s.InsecureNetworks = append(s.InsecureNetworks, network)
		}
	}
	return s
}
