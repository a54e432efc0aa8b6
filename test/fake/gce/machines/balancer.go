package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	gcefake "ecs/test/fake/gce"
)

// balancer is the load balancer of a forwarding rule.
type balancer struct {
	address  string
	settings string // of the haproxy that runs
	proxy    *haproxy
	slots    [slots]string // names of the instances in haproxy's list of servers
	last     int           // the slot that was filled last
}

// Balance makes a haproxy do what a passthrough load balancer does with the rule. Connections
// to an instance that becomes unhealthy or leaves its group go on.
func (c *Cloud) Balance(ctx context.Context, b *gcefake.Balancer) error {
	if b.Check == nil {
		return errors.New("the backend service has no health check")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.balancers[b.Rule.Name]
	if one == nil {
		one = &balancer{}
	}
	if settings := settings(b); settings != one.settings {
		if err := c.network.GiveHost(ctx, b.Rule.IPAddress); err != nil {
			return err
		}
		if err := one.end(); err != nil {
			return err
		}
		proxy, err := startProxy(ctx, filepath.Join(c.dir, b.Rule.Name), settings)
		if err != nil {
			return err
		}
		one = &balancer{settings: settings, proxy: proxy}
		c.balancers[b.Rule.Name] = one
		c.config.Log(fmt.Sprintf("the forwarding rule %s listens at %s, ports %s", b.Rule.Name, b.Rule.IPAddress, strings.Join(b.Rule.Ports, " and ")))
	}
	if err := one.fill(b.Instances); err != nil {
		return err
	}
	one.address = b.Rule.IPAddress
	c.forward()
	return nil
}

// forward tells each machine the addresses of the load balancers that it is behind. The caller
// holds the mutex.
func (c *Cloud) forward() {
	for name, i := range c.machines {
		var addresses []string
		for _, b := range c.balancers {
			if slices.Contains(b.slots[:], name) {
				addresses = append(addresses, b.address)
			}
		}
		i.guest.SetForwarded(addresses)
	}
}

// Trouble gives what haproxy has logged, but for connections that ended as they should.
func (c *Cloud) Trouble() string {
	files, _ := filepath.Glob(filepath.Join(c.dir, "*.log")) // the pattern is good
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			fmt.Fprintln(&all, err)
		}
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, " -- ") {
				all.WriteString(line)
			}
		}
	}
	return all.String()
}

// fill gives haproxy the instances, in as few changes as possible.
func (b *balancer) fill(all []*compute.Instance) error {
	for slot, name := range b.slots {
		if name != "" && !slices.ContainsFunc(all, func(i *compute.Instance) bool { return i.Name == name }) {
			if err := b.proxy.remove(slot); err != nil {
				return err
			}
			b.slots[slot] = ""
		}
	}
	for _, i := range all {
		if slices.Contains(b.slots[:], i.Name) {
			continue
		}
		// The slot that is free for the longest has the fewest old connections.
		for range slots {
			if b.last = (b.last + 1) % slots; b.slots[b.last] == "" {
				break
			}
		}
		if b.slots[b.last] != "" {
			return fmt.Errorf("a forwarding rule can have %d instances here", slots)
		}
		if err := b.proxy.add(b.last, i.NetworkInterfaces[0].NetworkIP); err != nil {
			return err
		}
		b.slots[b.last] = i.Name
	}
	return nil
}

func (b *balancer) end() error {
	if b.proxy == nil {
		return nil
	}
	return b.proxy.end()
}

// RemoveBalancer ends the haproxy of a rule.
func (c *Cloud) RemoveBalancer(_ context.Context, rule *compute.ForwardingRule) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.balancers[rule.Name]
	if one == nil {
		return nil
	}
	delete(c.balancers, rule.Name)
	c.forward()
	return one.end()
}

// Healthy says what haproxy's health check has found.
func (c *Cloud) Healthy(_ context.Context, b *gcefake.Balancer, i *compute.Instance) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.balancers[b.Rule.Name]
	if one == nil {
		return false
	}
	slot := slices.Index(one.slots[:], i.Name)
	if slot < 0 {
		return false
	}
	healthy, err := one.proxy.healthy(slot)
	if err != nil {
		c.config.Log(fmt.Sprintf("read the health of %s: %v", i.Name, err))
	}
	return healthy
}
