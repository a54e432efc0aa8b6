package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"

	"ecs/internal/daemon"
	"ecs/internal/gce"
)

// Place contains the settings for the node's name, zone and addresses.
type Place struct {
	Name, Zone, DataDir string
	Advertise           string
	GossipAddr          string
	Join                daemon.List
}

// Define declares the settings.
func (p *Place) Define(fs *flag.FlagSet, dataDir string) {
	host, _ := os.Hostname() // if it fails, --name must be set
	fs.StringVar(&p.Name, "name", host, "`NAME` of the node, for people")
	fs.StringVar(&p.Zone, "zone", autoZone, "`ZONE` of the node; tasks are distributed over the zones; auto: the zone of this Compute Engine instance, and default on other machines")
	fs.StringVar(&p.DataDir, "data-dir", dataDir, "`DIRECTORY` for the node's data")
	fs.StringVar(&p.Advertise, "advertise", "", "`HOST` or address at which others reach this node; default: the address it listens on, else its private address")
	fs.StringVar(&p.GossipAddr, "gossip-addr", ":7946", "`HOST:PORT` for gossip, TCP and UDP")
	fs.Var(&p.Join, "join", "gossip `ADDRESSES` of control nodes, for finding the cluster; on Compute Engine also gce:CLUSTER, for the instances with the labels ecs-cluster=CLUSTER and ecs-role=control")
}

// Check returns all problems of the settings.
func (p *Place) Check() error {
	var faults []error
	for name, value := range map[string]string{"name": p.Name, "zone": p.Zone, "data-dir": p.DataDir} {
		if value == "" {
			faults = append(faults, fmt.Errorf("--%s is required", name))
		}
	}
	if _, _, err := net.SplitHostPort(p.Advertise); err == nil {
		faults = append(faults, errors.New("--advertise must be a host without a port"))
	}
	faults = append(faults, daemon.CheckAddr("gossip-addr", p.GossipAddr))
	for _, addr := range p.Join {
		faults = append(faults, checkJoin(addr))
	}
	return errors.Join(faults...)
}

// AdvertiseGossip is like daemon.Advertise for gossip, which needs an IP address. It is empty if
// gossip determines the address itself.
func (p *Place) AdvertiseGossip(ctx context.Context) (string, error) {
	if p.Advertise == "" {
		return "", nil
	}
	_, port, err := net.SplitHostPort(p.GossipAddr)
	if err != nil {
		return "", err
	}
	found, err := net.DefaultResolver.LookupIPAddr(ctx, p.Advertise)
	if err != nil {
		return "", fmt.Errorf("find the address of --advertise %s: %w", p.Advertise, err)
	}
	return net.JoinHostPort(found[0].IP.String(), port), nil
}

const (
	// autoZone is the setting with which a node finds its zone itself.
	autoZone = "auto"
	// unknownZone is the zone of nodes that don't find theirs.
	unknownZone = "default"
)

// Locate replaces the zone auto with the one that the metadata server of a Compute Engine
// instance names. Elsewhere, and if the server does not answer within some seconds, it is
// unknownZone, and a warning says what to set.
func (p *Place) Locate(ctx context.Context, log *slog.Logger) {
	if p.Zone != autoZone {
		return
	}
	const advice = "set zone in this node's settings if the cluster's machines are in different data centres, racks or zones; ECS spreads tasks over zones"
	p.Zone = unknownZone
	if !gce.OnInstance() {
		log.Warn("this machine's zone is unknown: "+advice, "zone", p.Zone)
		return
	}
	zone, err := gce.Zone(ctx)
	if err != nil {
		log.Warn("can't find this instance's zone: restart this daemon later, or "+advice, "zone", p.Zone, "err", err)
		return
	}
	p.Zone = zone
}
