package task

import "time"

// AttributeHosts is the registration attribute that is "true" for a node that can enforce a list of hosts.
const AttributeHosts = "hosts"

// AttributeHostsWhy is the registration attribute with the reason, for people, why a node lacks AttributeHosts.
const AttributeHostsWhy = "hosts_why"

// MaxRefusedHosts is how many refused hosts are kept of an attempt. They are the most recent ones.
const MaxRefusedHosts = 32

// RefusedHost is a host that a task with NetworkHosts has tried to reach in vain.
type RefusedHost struct {
	Host   string // a name or an address with an optional port, spelled as an entry of package hostlist
	Reason HostRefusal
	LastAt time.Time // by the clock of the node
}

// HostRefusal says why a host was refused, or could not be reached.
type HostRefusal string

// The reasons. Only for the first two does it help to add the host to the list.
const (
	HostNotListed          HostRefusal = "not_listed"
	HostUnnamed            HostRefusal = "no_name"              // a connection to port 80 or 443 did not say which name it wants
	HostDenied             HostRefusal = "denied_address"       // the node lets no task reach the host's address
	HostLocal              HostRefusal = "local_address"        // no setting opens the address, such as the node's own
	HostTooManyConnections HostRefusal = "too_many_connections" // the task or its owner has too many on the node
	HostBadRequest         HostRefusal = "bad_request"          // an HTTP request was malformed, or could have revealed a secret

	// These are for the hosts whose requests get added headers.
	HostNoSecret       HostRefusal = "no_secret"       // a secret is missing, or the agent has not got it
	HostNotTrusted     HostRefusal = "not_trusted"     // the program has not accepted the task's certificate authority
	HostBadCertificate HostRefusal = "bad_certificate" // the node could not verify the server's certificate

	// These are for allowed hosts that the node could not reach.
	HostNotFound          HostRefusal = "no_such_host"       // the name does not exist, or has no IPv4 address
	HostDNSFailed         HostRefusal = "dns_failed"         // the node's name server has failed, or has not answered in time
	HostConnectionRefused HostRefusal = "connection_refused" // the host has refused the node's connection
	HostTimedOut          HostRefusal = "timed_out"          // the host has not accepted the connection before the node or the program gave up
	HostUnreachable       HostRefusal = "unreachable"        // the node has no route to the host, or could not connect for another reason
)
