package api

import (
	"context"
	"net/http"
	"time"
)

// The values of RefusedHost.Reason. Only for the first two does it help to add the host to the task's list.
const (
	RefusedNotListed          = "not_listed"
	RefusedNoName             = "no_name"              // a connection to port 80 or 443 did not say which name it wants
	RefusedDeniedAddress      = "denied_address"       // the node lets no task reach the host's address
	RefusedLocalAddress       = "local_address"        // no setting opens the address, such as the node's own
	RefusedTooManyConnections = "too_many_connections" // the task or its owner has too many on the node
	RefusedBadRequest         = "bad_request"          // an HTTP request was malformed, or could have revealed a secret

	// These are for the hosts to whose requests a secret is added.
	RefusedNoSecret       = "no_secret"       // the secret has been removed, or the task's node has not got it
	RefusedNotTrusted     = "not_trusted"     // the program has not accepted the task's certificate authority
	RefusedBadCertificate = "bad_certificate" // the node could not verify the server's certificate

	// These are for allowed hosts that the node could not reach.
	RefusedNoSuchHost  = "no_such_host"       // the name does not exist, or has no IPv4 address
	RefusedDNSFailed   = "dns_failed"         // the node's name server has failed, or has not answered in time
	RefusedByHost      = "connection_refused" // the host has refused the node's connection
	RefusedTimedOut    = "timed_out"          // the host has not accepted the connection before the node or the program gave up
	RefusedUnreachable = "unreachable"        // the node has no route to the host, or could not connect for another reason
)

// RefusedHost is a host that a task with the network "hosts" has tried to reach in vain.
type RefusedHost struct {
	Host   string    `json:"host"` // a name or an address with an optional port, spelled as an entry of allow_hosts
	Reason string    `json:"reason"`
	LastAt time.Time `json:"last_at"` // by the clock of the task's node
}

// NetworkChange is the body of PUT /v2/tasks/{id}/network.
type NetworkChange struct {
	AllowHosts []string `json:"allow_hosts"` // replaces the list; an empty one closes the network
}

// Network says what a task may reach now, and what it was refused.
type Network struct {
	Network      string        `json:"network"` // none | egress | hosts
	AllowHosts   []string      `json:"allow_hosts"`
	RefusedHosts []RefusedHost `json:"refused_hosts"` // the last 32 of the last attempt, the most recent one last
}

// Network returns the network of a task in any state.
func (s *Sandbox) Network(ctx context.Context) (*Network, error) {
	return fetchOrNil[Network](ctx, s, call{method: http.MethodGet, path: "/network"})
}

// SetAllowedHosts replaces the list of an unfinished task that has the network "hosts". An empty list closes its
// network. When it returns without an error, the connections that the new list forbids are closed.
func (s *Sandbox) SetAllowedHosts(ctx context.Context, hosts []string) (*Network, error) {
	return fetchOrNil[Network](ctx, s, call{method: http.MethodPut, path: "/network",
		from: NetworkChange{AllowHosts: append([]string{}, hosts...)}})
}
