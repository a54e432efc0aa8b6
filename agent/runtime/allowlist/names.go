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
	// addressTTL is how long the addresses of a name are cached. The time is short because Go's resolver does not
	// report the real TTL.
	addressTTL = 10 * time.Second
	// failureTTL is how long a failed DNS lookup is cached. Programs send an A query and an AAAA query together, and
	// this is just long enough to answer both with the same failure.
	failureTTL    = 100 * time.Millisecond
	lookupTimeout = 10 * time.Second
	// maxNames is how many names one task's DNS cache holds.
	maxNames = 256
	// maxKnownAddresses is how many addresses the cache can map back to names.
	maxKnownAddresses = 1024
	// maxNamesOfAddress is how many names the cache holds for one address.
	maxNamesOfAddress = 4
	// maxAddressesOfName is how many addresses of one name are kept. This many always fit into a DNS response over UDP.
	maxAddressesOfName = 12
)

// dnsCache resolves and caches the host names that one task's allowlist allows. It also maps addresses back to the
// names that have resolved to them. It is safe for concurrent use.
type dnsCache struct {
	cfg        *Config
	policy     *policy
	refillOnce sync.Once

	mu     sync.Mutex
	byName *simplelru.LRU[string, lookupResult]
	// byAddress holds the names that have resolved to each address, with the most recently resolved name first.
	byAddress *simplelru.LRU[netip.Addr, []string]
}

type lookupResult struct {
	addresses []netip.Addr
	at        time.Time
	err       error
	// refusal says why the name has no addresses, if it has none although err is nil.
	refusal task.HostRefusal
}

func (r lookupResult) isStale() bool {
	age := time.Since(r.at)
	return age > addressTTL || r.err != nil && age > failureTTL
}

func newDNSCache(cfg *Config, p *policy) *dnsCache {
	n := &dnsCache{cfg: cfg, policy: p}
	// NewLRU fails only for a size of 0.
	n.byName, _ = simplelru.NewLRU[string, lookupResult](maxNames, nil)
	n.byAddress, _ = simplelru.NewLRU[netip.Addr, []string](maxKnownAddresses, nil)
	return n
}

// resolve looks up a name, and returns those of its addresses that tasks are permitted to reach. The caller must not
// change the result. resolve returns a refusal if no address is permitted. If the allowlist does not allow the name,
// resolve refuses it without a lookup.
func (n *dnsCache) resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	if !n.policy.current().Resolves(name) {
		return nil, n.policy.refuse(name, task.HostNotListed)
	}
	known := n.cached(name)
	if known.isStale() {
		end := n.policy.trackPending(name, task.HostDNSFailed)
		known = n.lookUp(ctx, name)
		end(known.err)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	n.store(name, known)
	if known.err == nil && len(known.addresses) == 0 {
		return nil, n.policy.refuse(name, known.refusal)
	}
	return known.addresses, known.err
}

// cached returns the result of the last lookup of a name, even if it is stale. It returns the zero value if the name is
// not in the cache.
func (n *dnsCache) cached(name string) lookupResult {
	n.mu.Lock()
	defer n.mu.Unlock()
	known, _ := n.byName.Get(name)
	return known
}

func (n *dnsCache) lookUp(ctx context.Context, name string) lookupResult {
	ctx, cancel := lookupContext(ctx)
	defer cancel()
	// The final dot keeps the resolver from appending a search domain.
	all, err := n.cfg.Resolver.LookupNetIP(ctx, "ip4", name+".")
	found := lookupResult{at: time.Now(), err: err, refusal: task.HostDenied}
	for _, addr := range all {
		addr = addr.Unmap()
		reason := n.cfg.Refusal(addr)
		if reason != "" {
			found.refusal = reason
		} else if addr.Is4() && len(found.addresses) < maxAddressesOfName {
			found.addresses = append(found.addresses, addr)
		}
	}
	return found
}

func (n *dnsCache) store(name string, r lookupResult) {
	// The cache remembers up to maxNamesOfAddress host names for each IP address. When that list is full, a new name
	// replaces the oldest only if the allowlist allows the new name on a port other than 80 and 443. Such names take
	// priority because the proxy can find them only by IP address. On ports 80 and 443, it reads the host name from the
	// traffic itself.
	allowedBeyondWeb := n.policy.current().AllowsBeyondWeb(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.byName.Add(name, r)
	for _, addr := range r.addresses {
		others, _ := n.byAddress.Get(addr)
		if len(others) == maxNamesOfAddress && !allowedBeyondWeb {
			continue
		}
		others = slices.DeleteFunc(slices.Clone(others), func(other string) bool { return other == name })
		n.byAddress.Add(addr, append([]string{name}, others[:min(len(others), maxNamesOfAddress-1)]...))
	}
}

// nameOf returns a host name that has resolved to the given address, or "" if no such name is known. Among several
// names, it prefers one that the allowlist allows on the given port.
func (n *dnsCache) nameOf(to netip.AddrPort) string {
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

// refill looks up the names that are allowed on ports other than 80 and 443, because a restart of the agent empties the
// cache. Only the first call has an effect.
//
// A program may keep connecting to an address that it resolved before the restart. On ports 80 and 443, the proxy reads
// the host name from the traffic. On other ports, only the cache can map the address to a name.
func (n *dnsCache) refill(ctx context.Context) {
	n.refillOnce.Do(func() {
		// The timeout is short, because these lookups delay a program's connection, even one that will be refused.
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout/5)
		defer cancel()
		var lookups errgroup.Group
		lookups.SetLimit(4)
		for _, name := range n.policy.current().NamesBeyondWeb() {
			lookups.Go(func() error {
				found := n.lookUp(ctx, name)
				if found.err == nil {
					n.store(name, found)
				}
				return found.err
			})
		}
		// Errors are ignored, because a failed lookup is repeated when the program asks for the name.
		_ = lookups.Wait()
	})
}
