package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"ecs/internal/atomicfile"
	"ecs/internal/gossip"
	"ecs/internal/wait"
)

// peersFile contains the last known gossip addresses of control nodes, one per line. A
// node also uses them to find its cluster after a restart, because all nodes in its
// settings may have left.
const peersFile = "peers"

// controlsFile contains their gRPC addresses, from which a node gets the gossip keys if
// it can't join gossip.
const controlsFile = "controls"

// maxPeers is the maximum number of addresses in each file.
const maxPeers = 32

// Peers returns the gossip addresses that KeepPeers wrote. If the file can't be read it
// returns none, because the addresses are optional.
func (d *DataDir) Peers(log *slog.Logger) []string { return d.addresses(peersFile, log) }

// Controls returns the gRPC addresses that KeepPeers wrote.
func (d *DataDir) Controls(log *slog.Logger) []string { return d.addresses(controlsFile, log) }

func (d *DataDir) addresses(file string, log *slog.Logger) []string {
	text, err := os.ReadFile(d.Path(file))
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("can't read the known control nodes", "err", err)
		}
		return nil
	}
	return strings.Fields(string(text))
}

// KeepPeers writes the addresses of the control nodes in gossip to the files after every
// change until ctx ends. Old addresses are kept until newer ones replace them.
func (d *DataDir) KeepPeers(ctx context.Context, members *gossip.Members, log *slog.Logger) {
	kept := []*addressList{
		{file: peersFile, of: func(m gossip.Member) string { return m.GossipAddr }},
		{file: controlsFile, of: func(m gossip.Member) string { return m.RPCAddr }},
	}
	for _, list := range kept {
		list.written = d.addresses(list.file, log)
	}
	for {
		changed := members.ControlsChanged()
		for _, list := range kept {
			list.keep(d, members, log)
		}
		if wait.Signal(ctx, changed) != nil {
			return
		}
	}
}

// addressList is one of the files.
type addressList struct {
	file    string
	of      func(gossip.Member) string
	written []string
}

func (l *addressList) keep(d *DataDir, members *gossip.Members, log *slog.Logger) {
	now := peers(members, l.of, l.written)
	if len(now) == 0 || slices.Equal(now, l.written) {
		return
	}
	if err := atomicfile.WriteSync(d.Path(l.file), []byte(strings.Join(now, "\n")+"\n"), 0o600); err != nil {
		log.Warn("can't store the known control nodes", "err", err)
	}
	l.written = now
}

// peers returns the addresses of the other control nodes, and previous ones up to a
// minimum number.
func peers(members *gossip.Members, of func(gossip.Member) string, before []string) []string {
	const few = 5
	self := of(members.Self())
	var now []string
	for _, m := range members.Controls() {
		if addr := of(m); addr != "" && addr != self {
			now = append(now, addr)
		}
	}
	for _, addr := range before {
		if len(now) < few && addr != self && !slices.Contains(now, addr) {
			now = append(now, addr)
		}
	}
	slices.Sort(now)
	return now[:min(len(now), maxPeers)]
}

// Forget removes the data of the cluster that the node has left: the peers, and the named
// parts of the directory.
func (d *DataDir) Forget(parts ...string) error {
	var faults []error
	for _, part := range append(parts, peersFile, controlsFile) {
		if err := os.RemoveAll(d.Path(part)); err != nil {
			faults = append(faults, fmt.Errorf("remove the data of the previous cluster: %w", err))
		}
	}
	return errors.Join(faults...)
}
