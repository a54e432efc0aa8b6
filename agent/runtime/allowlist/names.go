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
	// addressAge is how long the addresses of a name are used. It is short because Go's resolver does not tell the real TTL.
	addressAge = 10 * time.Second
	// failureAge is how long a failed lookup is used, so that a program's two queries for A and AAAA fail together.
	failureAge    = 100 * time.Millisecond
	lookupTimeout = 10 * time.Second
	// These limit what is remembered for one task.
	maxNames, maxKnownAddresses, maxNamesOfAddress = 256, 1024, 4
	maxAddressesOfName                             = 12 // as many as fit into every answer over UDP
)

// names resolves the allowed names of one task, and remembers which addresses they have had. It is safe for concurrent use.
type names struct {
	cfg      *Config
	policy   *policy
	relearnt sync.Once

	mu        sync.Mutex
	byName    *simplelru.LRU[string, resolved]
	byAddress *simplelru.LRU[netip.Addr, []string] // the most recent name first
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
	n.byName, _ = simplelru.NewLRU[string, resolved](maxNames, nil) // it fails only for a size of 0
	n.byAddress, _ = simplelru.NewLRU[netip.Addr, []string](maxKnownAddresses, nil)
	return n
}

// resolve returns those addresses of a name that tasks may reach. The caller must not change them. It refuses a name
// that has none, and one that the list lacks, which it does not look up.
func (n *names) resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	if !n.policy.current().Resolves(name) {
		return nil, n.policy.refuse(name, task.HostNotListed)
	}
	known := n.last(name)
	if known.isStale() {
		end := n.policy.beginTry(name, task.HostDNSFailed)
		addresses, err := n.lookUp(ctx, name)
		if end(err); ctx.Err() != nil {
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

// last returns the result of the last lookup of a name, which is zero if it is not known.
func (n *names) last(name string) resolved {
	n.mu.Lock()
	defer n.mu.Unlock()
	known, _ := n.byName.Get(name)
	return known
}

func (n *names) lookUp(ctx context.Context, name string) (permitted []netip.Addr, err error) {
	ctx, cancel := lookupContext(ctx)
	defer cancel()
	all, err := n.cfg.Resolver.LookupNetIP(ctx, "ip4", name+".") // with the dot, no search domain is appended
	for _, addr := range all {
		if addr = addr.Unmap(); addr.Is4() && len(permitted) < maxAddressesOfName && n.cfg.Permits(addr) {
			permitted = append(permitted, addr)
		}
	}
	return permitted, err
}

func (n *names) remember(name string, r resolved) {
	needed := n.policy.current().AllowsBeyondWeb(name) // on the ports of the web, a program says the name itself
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

// recall returns a name that has had an address, or "". It prefers one for which the list allows the port.
func (n *names) recall(to netip.AddrPort) string {
	n.mu.Lock()
	known, _ := n.byAddress.Get(to.Addr())
	n.mu.Unlock()
	if len(known) == 0 {
		return ""
	}
	list := n.policy.current()
	return known[max(0, slices.IndexFunc(known, func(name string) bool { return list.AllowsName(name, to.Port()) }))]
}

// relearn looks up, only once, the names that the list allows on other ports than those of the web. A program may
// have got their addresses from an earlier process of the agent, and not ask again.
func (n *names) relearn(ctx context.Context) {
	n.relearnt.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout/5) // a refusal may be waiting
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
		_ = lookups.Wait() // a name that has failed is looked up when the program asks for it
	})
}
