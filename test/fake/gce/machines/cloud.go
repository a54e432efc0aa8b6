// Package machines makes the instances of the fake Compute API real: each is a machine of its
// own (see ecs/test/harness/machine/container) with a metadata server, on a network from which it
// reaches only the others and the fake. A haproxy is the load balancer of a forwarding
// rule.
//
// It needs root, Docker Engine, and haproxy (test/scripts/setup/tools.sh haproxy).
package machines

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"google.golang.org/api/compute/v1"

	gcefake "ecs/test/fake/gce"
	"ecs/test/fake/gce/machines/metadata"
	"ecs/test/harness/machine/container"
)

// The numbers of addresses in the network. Number 1 is the host's, and the fake gives internal load
// balancers those from 253 down.
const (
	firstInternal, lastInternal = 2, 189
	firstHost, lastHost         = 190, 199
	firstExternal, lastExternal = 200, 250
)

// Config says what the machines have.
type Config struct {
	Project       string
	ProjectNumber int64
	// Images is a file that `docker save` has made. Each machine loads it before its start-up
	// script runs, because it reaches no registry. Empty: none.
	Images string
	// Log gets a line when something happens to a machine. It may be nil.
	Log func(line string)
}

// Cloud has the machines and load balancers of one fake. It implements gcefake.Machines.
type Cloud struct {
	config   Config
	id       string // in the names of containers
	dir      string // of the load balancers' files
	image    string
	images   []byte // Config.Images
	network  *container.Network
	keys     *metadata.Keys
	api      net.Listener
	metadata net.Listener
	servers  []*http.Server
	serving  sync.WaitGroup

	mu        sync.Mutex
	machines  map[string]*instance // by name
	next      int                  // the number of the next internal address
	balancers map[string]*balancer // by name of the forwarding rule
	hosts     []net.Listener       // of AddHost
}

var _ gcefake.Machines = (*Cloud)(nil)

// instance is a machine with its metadata server.
type instance struct {
	machine *container.Machine
	address string
	guest   *metadata.Server
	filter  string // the script that has set its firewall since it booted
}

// New makes the network and the image of the machines, which takes about a minute if there is
// none yet. Serve has to follow, and Close at the end, unless there is an error.
func New(ctx context.Context, config Config) (_ *Cloud, err error) {
	if config.Log == nil {
		config.Log = func(string) {}
	}
	own := make([]byte, 5)
	rand.Read(own) // never fails, see its documentation
	c := &Cloud{config: config, id: hex.EncodeToString(own), next: firstInternal, machines: map[string]*instance{}, balancers: map[string]*balancer{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if c.dir, err = os.MkdirTemp("", "gce-"); err != nil {
		return c, err
	}
	if config.Images != "" {
		if c.images, err = os.ReadFile(config.Images); err != nil {
			return c, fmt.Errorf("read the images of the machines: %w", err)
		}
	}
	if c.keys, err = metadata.NewKeys(); err != nil {
		return c, err
	}
	if c.image, err = container.EnsureImage(ctx, container.Trixie, "runsc"); err != nil {
		return c, err
	}
	if c.network, err = container.NewNetwork(ctx, true); err != nil {
		return c, err
	}
	for _, l := range []*net.Listener{&c.api, &c.metadata} {
		if *l, err = net.Listen("tcp", net.JoinHostPort(c.network.Address(1), "0")); err != nil {
			return c, fmt.Errorf("listen for the machines: %w", err)
		}
	}
	return c, nil
}

// Certs answers with the keys of the instances' identities: see gcefake.Config.
func (c *Cloud) Certs() http.Handler { return c.keys }

// ExternalAddresses are those that forwarding rules can have: see gcefake.Config. The host
// and the machines reach them.
func (c *Cloud) ExternalAddresses() (all []string) {
	for n := firstExternal; n <= lastExternal; n++ {
		all = append(all, c.network.Address(n))
	}
	return all
}

// Endpoint is the URL of the API for ECS_GOOGLE_ENDPOINT, on the host and on machines.
func (c *Cloud) Endpoint() string { return "http://" + c.api.Addr().String() }

// Serve begins to serve the API to the host and the machines, and the metadata of each
// machine to itself.
func (c *Cloud) Serve(api http.Handler) {
	for _, s := range []struct {
		at      net.Listener
		handler http.Handler
	}{{c.api, api}, {c.metadata, http.HandlerFunc(c.serveMetadata)}} {
		server := &http.Server{Handler: s.handler, ReadHeaderTimeout: 10 * time.Second}
		c.servers = append(c.servers, server)
		c.serving.Go(func() { _ = server.Serve(s.at) }) // until Close
	}
}

// serveMetadata knows the machine by its address.
func (c *Cloud) serveMetadata(w http.ResponseWriter, r *http.Request) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.mu.Lock()
	var guest *metadata.Server
	for _, one := range c.machines {
		if one.address == host {
			guest = one.guest
		}
	}
	c.mu.Unlock()
	if guest == nil {
		http.Error(w, "no instance has the address "+host, http.StatusNotFound)
		return
	}
	guest.ServeHTTP(w, r)
}

// Close cuts the power of all machines and removes them, the load balancers and the network.
func (c *Cloud) Close() error {
	const within = 2 * time.Minute
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for name, b := range c.balancers {
		errs = append(errs, b.end())
		delete(c.balancers, name)
	}
	errs = append(errs, container.RemoveAll(ctx, c.id))
	clear(c.machines)
	for _, s := range c.servers {
		errs = append(errs, s.Close())
	}
	for _, l := range []net.Listener{c.api, c.metadata} {
		if l != nil && c.servers == nil {
			errs = append(errs, l.Close())
		}
	}
	for _, l := range c.hosts {
		errs = append(errs, l.Close())
	}
	c.serving.Wait()
	if c.network != nil {
		errs = append(errs, c.network.Remove(ctx))
	}
	if c.dir != "" {
		errs = append(errs, os.RemoveAll(c.dir))
	}
	return errors.Join(errs...)
}

// Machine gives the machine of an instance, or nil, to run commands on it.
func (c *Cloud) Machine(name string) *container.Machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	if one := c.machines[name]; one != nil {
		return one.machine
	}
	return nil
}

// find gives the machine of an instance that must exist.
func (c *Cloud) find(i *compute.Instance) (*instance, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.machines[i.Name]
	if one == nil {
		return nil, fmt.Errorf("there is no machine %s", i.Name)
	}
	return one, nil
}
