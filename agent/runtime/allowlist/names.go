package allowlist

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
)

const (
	// addressAge is how long the addresses of a name are cached. The time is short because Go's resolver does not
	// report the real TTL.
	addressAge = 10 * time.Second
	// failureAge is how long a failed lookup is cached, so that a program's A and AAAA queries fail together.
	failureAge    = 100 * time.Millisecond
	lookupTimeout = 10 * time.Second
	// These three constants limit the caches of one task.
	maxNames          = 256
	maxKnownAddresses = 1024
	maxNamesOfAddress = 4
	// maxAddressesOfName is the number of addresses that always fit into a DNS response over UDP.
	maxAddressesOfName = 12
)

// names resolves the allowed names of one task, and remembers which addresses each name has had. It is safe for
// concurrent use.
type names struct {
	cfg      *Config
	policy   *policy
	relearnt sync.Once

	mu        sync.Mutex
	byName    *simplelru.LRU[string, resolved]
	byAddress *simplelru.LRU[netip.Addr, []string] // Each list begins with the most recently resolved name.
}

type resolved struct {
	addresses []netip.Addr
	at        time.Time
	err       error
}

func (r resolved) isStale() bool {
	age := time.Since(r.at)
	return age > addressAge || r.err != nil && age > failureAge
}

func newNames(cfg *Config, p *policy) *names {
	n := &names{cfg: cfg, policy: p}
	// NewLRU fails only for a size of 0.
	n.byName, _ = simplelru.NewLRU[string, resolved](maxNames, nil)
	n.byAddress, _ = simplelru.NewLRU[netip.Addr, []string](maxKnownAddresses, nil)
	return n
}

// resolve returns the addresses of a name that tasks may reach. The caller must not change the result. resolve refuses
// a name without any such address. It also refuses a name that the allowlist does not allow, without looking it up.
func (n *names) resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	if !n.policy.current().Resolves(name) {
		return nil, n.policy.refuse(name, task.HostNotListed)
	}
	known := n.last(name)
	if known.isStale() {
		end := n.policy.beginTry(name, task.HostDNSFailed)
		addresses, err := n.lookUp(ctx, name)
		end(err)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		known = resolved{addresses, time.Now(), err}
	}
	n.remember(name, known)
	if known.err == nil && len(known.addresses) == 0 {
		return nil, n.policy.refuse(name, task.HostDenied)
	}
	return known.addresses, known.err
}

// last returns the result of the last lookup of a name. It returns the zero value if the name is not in the cache.
func (n *names) last(name string) resolved {
	n.mu.Lock()
	defer n.mu.Unlock()
	known, _ := n.byName.Get(name)
	return known
}

func (n *names) lookUp(ctx context.Context, name string) (permitted []netip.Addr, err error) {
	ctx, cancel := lookupContext(ctx)
	defer cancel()
	// The final dot keeps the resolver from appending a search domain.
	all, err := n.cfg.Resolver.LookupNetIP(ctx, "ip4", name+".")
	for _, addr := range all {
		addr = addr.Unmap()
		if addr.Is4() && len(permitted) < maxAddressesOfName && n.cfg.Permits(addr) {
			permitted = append(permitted, addr)
		}
	}
	return permitted, err
}

func (n *names) remember(name string, r resolved) {
	// On the web ports, a program names its host itself. Only on other ports must the name be found by its address, so
	// only a name that is allowed on such a port may displace another name.
	needed := n.policy.current().AllowsBeyondWeb(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.byName.Add(name, r)
	for _, addr := range r.addresses {
		others, _ := n.byAddress.Get(addr)
		if len(others) == maxNamesOfAddress && !needed {
			continue
		}
		others = slices.DeleteFunc(slices.Clone(others), func(other string) bool { return other == name })
		n.byAddress.Add(addr, append([]string{name}, others[:min(len(others), maxNamesOfAddress-1)]...))
	}
}

// nameOf returns a name that has resolved to an address, or "" if no such name is known. It prefers a name for which
// the allowlist allows the port.
func (n *names) nameOf(to netip.AddrPort) string {
	n.mu.Lock()
	known, _ := n.byAddress.Get(to.Addr())
	n.mu.Unlock()
	if len(known) == 0 {
		return ""
	}
	list := n.policy.current()
	allowed := slices.IndexFunc(known, func(name string) bool { return list.AllowsName(name, to.Port()) })
	return known[max(0, allowed)]
}

// relearn looks up the names that the allowlist allows on ports other than the web ports. Only the first call does so.
// A program may have got the addresses of these names from an earlier process of the agent, and may never ask again.
func (n *names) relearn(ctx context.Context) {
	n.relearnt.Do(func() {
		// The timeout is short, because it may delay the refusal of a connection.
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout/5)
		defer cancel()
		var lookups errgroup.Group
		lookups.SetLimit(4)
		for _, name := range n.policy.current().NamesBeyondWeb() {
			lookups.Go(func() error {
				addresses, err := n.lookUp(ctx, name)
				if err == nil {
					n.remember(name, resolved{addresses, time.Now(), nil})
				}
				return err
			})
		}
		_ = lookups.Wait() // If the lookup of a name has failed, it is repeated when the program asks for the name.
	})
}
