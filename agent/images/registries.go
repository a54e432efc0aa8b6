package images

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"ecs/agent/images/cache"
	"ecs/agent/images/endpoints"
	"ecs/internal/registry"
	"ecs/internal/task"
	"ecs/proto/api"
)

// registries turns a Request into a registry.Target, using the node's settings for mirrors, certificates and proxies.
// Its methods are safe for concurrent use.
type registries struct {
	cfg    Config
	client *registry.Client
	// key is the random key with which credentials are hashed.
	key string
}

func newRegistries(cfg Config, catalog *cache.Catalog) *registries {
	// After a restart of the agent, the images on the node show which addresses are registries.
	known := func(name string) bool {
		return catalog.Has(func(repository, _ string) bool { return strings.HasPrefix(repository, name+"/") })
	}
	client := registry.NewClient(registry.Config{Log: cfg.Log, Dial: cfg.Dial, Known: known})
	return &registries{cfg: cfg, client: client, key: rand.Text()}
}

// caller returns a hash of a request's owner and registry credentials. Two owners thus never share a permission, and a
// request without a password can't use a permission that was granted with one.
func (r *registries) caller(q Request) string {
	mac := hmac.New(sha256.New, []byte(r.key))
	parts := []string{q.Owner}
	if auth := usableAuth(q.Auth); auth != nil {
		parts = append(parts, auth.Username, auth.Password)
	}
	for _, part := range parts {
		// The length prefix distinguishes ("ab", "c") from ("a", "bc").
		mac.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		mac.Write([]byte(part))
	}
	return string(mac.Sum(nil))
}

// usableAuth returns nil if there are no credentials. A username without a password does not count as credentials, and
// is not sent to registries.
func usableAuth(a *task.RegistryAuth) *task.RegistryAuth {
	if a == nil || a.Username == "" || a.Password == "" {
		return nil
	}
	return a
}

// target says where and with which credentials an image is read. If only the engine can reach the registry, the Target
// has no endpoints.
func (r *registries) target(ctx context.Context, ref reference, q Request) (registry.Target, error) {
	t := registry.Target{Name: ref.asked, Registry: ref.registry, Path: ref.path, Reference: ref.version,
		Caller: r.caller(q)}
	if auth := usableAuth(q.Auth); auth != nil && auth.Username == api.RegistryTokenUser {
		t.Credentials = registry.Credentials{IdentityToken: auth.Password}
	} else if auth != nil {
		t.Credentials = registry.Credentials{Username: auth.Username, Password: auth.Password}
	}
	engine, err := r.cfg.Store.PullSettings(ctx)
	if err != nil {
		return t, err
	}
	settings := endpoints.Settings{Engine: engine, Insecure: r.cfg.Insecure, Log: r.cfg.Log}
	if settings.OnlyEngineReaches(ref.registry) {
		return t, nil
	}
	t.Endpoints, err = settings.Of(ref.registry)
	if err != nil {
		return t, t.Unavailable("this node can't read its certificates for it: "+registry.Clean(err.Error()), err)
	}
	return t, nil
}
