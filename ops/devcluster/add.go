package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"al.essio.dev/pkg/shellescape"
	"github.com/oklog/ulid/v2"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/wait"
)

// AddOptions describe the nodes to add to a running cluster.
type AddOptions struct {
	Dir              string // default .ecs-dev
	Agents, Controls int
	// Zone is the zone of all new nodes. Default: the zones with the fewest nodes.
	Zone     string
	Binaries string        // see Options
	Within   time.Duration // maximum time; default 60s
	Progress io.Writer
}

const maxNodes = 120

// Add starts further nodes of the cluster in a directory and has them join, one after the
// other. If a node fails, earlier ones remain. The failed node is removed, unless it is a
// control node that the others need.
func Add(ctx context.Context, o AddOptions) (*Status, error) {
	base, err := Options{Dir: o.Dir, Binaries: o.Binaries, Within: o.Within, Progress: o.Progress}.withDefaults()
	if err != nil {
		return nil, err
	}
	if o.Agents < 0 || o.Controls < 0 || o.Agents+o.Controls == 0 {
		return nil, errors.New("set the number of nodes with --agents, --controls or both")
	}
	r, err := newResizer(base)
	if err != nil {
		return nil, err
	}
	defer r.lock.Close()
	if have := len(r.cluster.Nodes) + o.Agents + o.Controls; have > maxNodes {
		return nil, fmt.Errorf("the cluster would have %d nodes, want at most %d", have, maxNodes)
	}
	base.warnOfVariables()
	ctx, cancel := context.WithTimeout(ctx, base.Within)
	defer cancel()
	for _, role := range append(slices.Repeat([]string{roleControl}, o.Controls), slices.Repeat([]string{roleAgent}, o.Agents)...) {
		if err := r.add(ctx, role, o.Zone); err != nil {
			return nil, err
		}
	}
	return r.cluster.status(ctx)
}

// resizer adds nodes to a running cluster and removes them. It holds a lock on the cluster's
// directory, so that only one process at a time changes the record.
type resizer struct {
	cluster *cluster
	options Options
	lock    *os.File // closing it releases the lock
}

func newResizer(o Options) (*resizer, error) {
	if _, err := os.Stat(filepath.Join(o.Dir, recordFile)); err != nil {
		return nil, fmt.Errorf("no cluster in %s (`ecsctl dev up --dir %s` starts one): %w", o.Dir, shellescape.Quote(o.Dir), err)
	}
	lock, err := lockDir(o.Dir)
	if err != nil {
		return nil, err
	}
	c, err := open(o.Dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &resizer{c, o, lock}, nil
}

// lockDir keeps other processes from changing the cluster in dir, until the file is closed.
func lockDir(dir string) (*os.File, error) {
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := tryLock(lock); err != nil {
		return nil, errors.Join(fmt.Errorf("another process is changing the cluster in %s: %w", dir, err), lock.Close())
	}
	return lock, nil
}

// add starts one node and waits until it has joined.
func (r *resizer) add(ctx context.Context, role, zone string) error {
	n, err := r.cluster.planOne(role, zone)
	if err != nil {
		return err
	}
	ca, err := clusterfiles.OpenCA(r.cluster.dir)
	if err != nil {
		return err
	}
	through := r.cluster.gossipAddrs(n)
	// The node is recorded first, so that dev down finds it in any case.
	r.cluster.Nodes = append(r.cluster.Nodes, n)
	if err := r.cluster.save(); err != nil {
		return err
	}
	err = errors.Join(r.cluster.writeNode(ca, n, 0), r.cluster.copyRing(n))
	if err == nil {
		r.options.say("%s: starting (%s, zone %s)", n.Name, n.Role, n.Zone)
		err = r.cluster.processes(n).start(r.options.Binaries, len(r.cluster.Nodes))
	}
	if err == nil {
		err = r.join(ctx, n, through)
	}
	if err == nil {
		return nil
	}
	r.options.say("%s: removing what was started", n.Name)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), downTimeout)
	defer cancel()
	err = fmt.Errorf("add %s: %w", n.Name, err)
	// A control node may have become a voter before it failed.
	if kept := r.forceOut(ctx, n); kept != nil {
		return errors.Join(err, fmt.Errorf("%s still exists (remove it with ecsctl dev remove --force %[1]s): %w", n.Name, kept))
	}
	return errors.Join(err, r.discard(ctx, n))
}

// copyRing copies the gossip keys of another node to a new one, because the key in the
// cluster's own file is no longer valid after a rotation.
func (c *cluster) copyRing(n node) error {
	for _, other := range c.Nodes {
		ring, err := os.ReadFile(filepath.Join(c.dataDir(other), clusterfiles.GossipRing))
		if err != nil {
			continue // the key was not rotated, or the node has just been removed
		}
		if err := os.MkdirAll(c.dataDir(n), 0o700); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(c.dataDir(n), clusterfiles.GossipRing), ring, 0o600)
	}
	return nil
}

// planOne plans one more node.
func (c *cluster) planOne(role, zone string) (node, error) {
	prefix := "a"
	if role == roleControl {
		prefix = "c"
	}
	last, httpPort := 0, 0
	zones := make(map[string]int)
	for _, z := range c.Zones {
		zones[z] = 0
	}
	for _, n := range c.Nodes {
		if number, err := strconv.Atoi(strings.TrimPrefix(n.Name, prefix)); err == nil {
			last = max(last, number)
		}
		if n.Role == roleControl {
			httpPort = max(httpPort, portOf(n.HTTP))
		}
		zones[n.Zone] += 0
		if n.Role == role {
			zones[n.Zone]++
		}
	}
	if zone == "" {
		zone = slices.MinFunc(slices.Sorted(maps.Keys(zones)), func(a, b string) int { return cmp.Compare(zones[a], zones[b]) })
	}
	ports, err := FreePorts(4, httpPort, c.ports()...)
	if err != nil {
		return node{}, err
	}
	n := node{ID: ulid.Make().String(), Name: prefix + strconv.Itoa(last+1), Role: role, Zone: zone, Health: local(ports[0]), Gossip: local(ports[1])}
	if role == roleAgent {
		n.Output = local(ports[2])
		return n, nil
	}
	n.RPC, n.Raft = local(ports[2]), local(ports[3])
	for httpPort++; httpPort < 65535; httpPort++ {
		if checkPort(httpPort) == nil {
			n.HTTP = local(httpPort)
			return n, nil
		}
	}
	return node{}, errors.New("no free port for HTTP above those of the other control nodes")
}

// join has a started node join the cluster, and waits until it is ready.
func (r *resizer) join(ctx context.Context, n node, through []string) error {
	daemon := admin.NewClient(r.cluster.dataDir(n))
	if err := r.untilUp(ctx, n, func() error { _, err := daemon.About(ctx); return err }); err != nil {
		return err
	}
	if err := daemon.Join(ctx, through, func(text string) { r.options.say("%s: %s", n.Name, text) }); err != nil {
		return fmt.Errorf("join: %w", err)
	}
	return r.untilUp(ctx, n, func() error { return healthy(ctx, n.Health) })
}

// untilUp waits until check returns nil for a node that was started. It fails if the node ends.
func (r *resizer) untilUp(ctx context.Context, n node, check func() error) error {
	for {
		if err := r.cluster.processes(n).checkAlive(); err != nil {
			return err
		}
		err := check()
		if err == nil {
			return nil
		}
		if wait.Sleep(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("timed out: %w; the end of its log:\n%s", err, r.cluster.daemon(n).logTail())
		}
	}
}
