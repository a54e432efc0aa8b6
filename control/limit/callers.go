package limit

import (
	"cmp"
	"time"

	"ecs/internal/access"
)

// Limits are the limits for callers on one node. 0 means no limit. A key's own limits override
// KeyRate, KeyConcurrency and KeyQuota.
type Limits struct {
	KeyRate        int // requests a second of one key
	KeyConcurrency int // requests of one key at the same time, including long polls
	KeyQuota       int // tasks of one key that wait for a node, in the whole cluster

	// AddressRate and AddressConcurrency limit the requests without a valid key from one address. A request with a valid
	// key counts against them only until this node has checked its secret.
	AddressRate, AddressConcurrency int
	DocsRate, DocsConcurrency       int // the limits per address for routes that need no key

	PortRate int // requests a second to the HTTP addresses of one owner's tasks
}

// DefaultLimits returns limits that are higher than one program with hundreds of parallel
// tasks needs, and much lower than the capacity of a node, so that no caller can use all
// of it. Many callers may share an address. One key may fill a quarter of the queue.
func DefaultLimits() Limits {
	return Limits{KeyRate: 200, KeyConcurrency: 1000, KeyQuota: 50_000, AddressRate: 400, AddressConcurrency: 2000, DocsRate: 50, DocsConcurrency: 50, PortRate: 1000}
}

// MaxCallers is how many keys or addresses one limiter of the HTTP API remembers.
const MaxCallers = 10_000

// MaxSearches limits one owner's concurrent searches for log lines, because each one asks every node.
const MaxSearches = 4

// Callers enforces Limits. A method that returns a function has counted a request as in
// progress, and that function ends it. A request over a limit gets an *Excess. The methods
// may be called concurrently.
type Callers struct {
	limits                func() Limits
	keys, addresses, docs *Limiter
	logs                  *Limiter // searches for log lines, by key
	searches              *Budget  // all searches for log lines in progress
}

// NewCallers returns a Callers that has counted no request yet. It asks for the limits at each use.
func NewCallers(l func() Limits) *Callers {
	return &Callers{limits: l, keys: New(MaxCallers), addresses: New(MaxCallers), docs: New(MaxCallers),
		logs: New(MaxCallers), searches: NewBudget(MaxSearches)}
}

// Anonymous counts a request for a route that needs no key.
func (c *Callers) Anonymous(address string, now time.Time) (func(), error) {
	return c.docs.Take(address, perSecond(c.limits().DocsRate, c.limits().DocsConcurrency),
		[2]string{"docs_rate", "docs_concurrency"}, now)
}

// Address counts a request against the limits of its address while the caller is unknown. Call end after checking the
// credentials. If they were valid, end refunds the request to the address's rate limit.
func (c *Callers) Address(address string, now time.Time) (end func(valid bool), err error) {
	b := perSecond(c.limits().AddressRate, c.limits().AddressConcurrency)
	done, err := c.addresses.Take(address, b, [2]string{"address_rate", "address_concurrency"}, now)
	return func(valid bool) {
		done()
		if valid && b.Rate > 0 {
			c.addresses.Refund(address, b, time.Now())
		}
	}, err
}

// spareRequests is how far a key may exceed its concurrency limit with requests that end other requests.
const spareRequests = 64

// Key counts a request with a valid key. frees marks a request that ends other requests, or lists what can be ended. Such
// a request may use spareRequests.
func (c *Callers) Key(p access.Principal, frees bool, now time.Time) (func(), error) {
	l := c.limits().of(p)
	if frees && l.Concurrency > 0 {
		l.Concurrency += spareRequests
	}
	return c.keys.Take(p.Key, perSecond(max(l.Rate, 0), max(l.Concurrency, 0)), [2]string{"key_rate", "key_concurrency"}, now)
}

// Quota returns how many tasks of a key may wait for a node. 0 means no limit.
func (l Limits) Quota(p access.Principal) int { return max(l.of(p).Quota, 0) }

// of returns the limits of a key. Where the key has no limit of its own, the node's limit applies.
func (l Limits) of(p access.Principal) access.Limits {
	return p.Limits.Over(access.Limits{Rate: cmp.Or(l.KeyRate, access.NoLimit),
		Concurrency: cmp.Or(l.KeyConcurrency, access.NoLimit), Quota: cmp.Or(l.KeyQuota, access.NoLimit)})
}

// Search counts a search for log lines. Each key may have one in progress.
func (c *Callers) Search(p access.Principal, now time.Time) (func(), error) {
	end, err := c.logs.Take(p.Key, Bound{AtOnce: 1}, [2]string{"", "logs_concurrency"}, now)
	if err != nil {
		return nil, err
	}
	if !c.searches.Reserve(p.Owner, 1) {
		end()
		return nil, c.searches.Refusal(p.Owner, "searches for log lines", "try again or use another node")
	}
	return func() { c.searches.Release(p.Owner, 1); end() }, nil
}

// perSecond returns a Bound whose burst is one second's worth of requests.
func perSecond(rate, atOnce int) Bound {
	return Bound{Rate: float64(rate), Burst: rate, AtOnce: atOnce}
}
