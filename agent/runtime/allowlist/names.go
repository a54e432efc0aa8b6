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
	// failureAge is how long a failed DNS lookup is cached. Programs send an A query and an AAAA query together, and
	// this is just long enough to answer both with the same failure.
	failureAge    = 100 * time.Millisecond
	lookupTimeout = 10 * time.Second
	// The next three constants limit one task's DNS cache: the number of names, the number of addresses, and the number
	// of names that are remembered for one address.
	maxNames          = 256
	maxKnownAddresses = 1024
	maxNamesOfAddress = 4
	// maxAddressesOfName is how many addresses of one name are kept. This many always fit into a DNS response over UDP.
	maxAddressesOfName = 12
)

// names is the DNS cache of one task. It resolves the host names that the task's allowlist allows, and remembers which
// addresses each name has had. It is safe for concurrent use.
type names struct {
	cfg      *Config
	policy   *policy
	relearnt sync.Once

	mu     sync.Mutex
	byName *simplelru.LRU[string, resolved]
	// byAddress holds the names that have resolved to each address, with the most recently resolved name first.
	byAddress *simplelru.LRU[netip.Addr, []string]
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

// resolve looks up a name, and returns those of its addresses that tasks are permitted to reach. The caller must not
// change the result. resolve returns a refusal if no address is permitted. If the allowlist does not allow the name,
// resolve refuses it without a lookup.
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
	// On ports other than 80 and 443, the proxy cannot read the host name from the traffic, so it looks the address up
	// in n.byAddress. That cache keeps only a few names for each address. Once an address has that many, a new name
	// replaces an old one only if the allowlist allows the new name on such a port.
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

// nameOf returns a host name that has resolved to the given address, or "" if no such name is known. Among several
// names, it prefers one that the allowlist allows on the given port.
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

// relearn refills the task's DNS cache, which is lost when the agent restarts. Only the first call has an effect.
//
// A program may have resolved a name before the restart, and may keep connecting to that address without another
// lookup. On ports 80 and 443, the proxy reads the host name from the traffic. On other ports, it can identify the host
// only from the cache. So relearn looks up all names that are allowed on those other ports.
func (n *names) relearn(ctx context.Context) {
	n.relearnt.Do(func() {
		// The timeout is short, because these lookups delay a program's connection, even one that will be refused.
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
		// Errors are ignored, because a failed lookup is repeated when the program asks for the name.
		_ = lookups.Wait()
	})
}
