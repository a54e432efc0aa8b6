package gce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/api/compute/v1"
)

// Manager makes, changes and removes the resources of one deployment. Every method can be
// repeated, and goes on where an earlier one ended.
type Manager struct {
	*Clients
	d *Deployment
	// lookEvery is the time between two looks at what changes by itself.
	lookEvery time.Duration

	telling sync.Mutex // several instances are changed at the same time
	tell    func(string)
}

// New returns a manager. It reports its progress to tell, line by line.
func New(c *Clients, d *Deployment, tell func(string)) *Manager {
	return &Manager{Clients: c, d: d, lookEvery: 3 * time.Second, tell: tell}
}

func (m *Manager) say(format string, args ...any) {
	m.telling.Lock()
	defer m.telling.Unlock()
	m.tell(fmt.Sprintf(format, args...))
}

// begin waits until changes that an interrupted command began have ended, checks that the
// deployment is where deployment.json says, and chooses its zones.
func (m *Manager) begin(ctx context.Context) error {
	if err := m.checkRegion(ctx); err != nil {
		return err
	}
	if err := m.settle(ctx); err != nil {
		return err
	}
	if len(m.d.Zones) > 0 {
		return nil
	}
	zones, err := m.regionZones(ctx)
	if err != nil {
		return err
	}
	m.d.Zones = zones
	return m.d.checkSpread(zones)
}

func (m *Manager) checkRegion(ctx context.Context) error {
	var network *compute.Network
	err := m.request(ctx, "look for network "+m.d.Prefix(), func() (err error) {
		network, err = m.Compute.Networks.Get(m.d.Project, m.d.Prefix()).Context(ctx).Do()
		return err
	})
	if missing(err) && !m.projectMissing(err) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, url := range network.Subnetworks {
		if network.Description == m.d.mark() && !strings.Contains(url, "/regions/"+m.d.Region+"/") {
			_, rest, _ := strings.Cut(url, "/regions/")
			region, _, _ := strings.Cut(rest, "/")
			return fmt.Errorf("the cluster %s is in the region %s, not in %s: correct region in %s, or remove the cluster first and then create it in the other region",
				m.d.Name, region, m.d.Region, m.d.Path)
		}
	}
	return nil
}

// projectMissing reports whether a 404 is about the project and not about a resource.
func (m *Manager) projectMissing(err error) bool {
	fault := new(Fault)
	if !errors.As(err, &fault) || !strings.Contains(fault.Reason, "'projects/"+m.d.Project+"'") {
		return false
	}
	fault.Remedy = "Correct project in deployment.json; `gcloud projects list` shows the ids"
	return true
}

func (m *Manager) regionZones(ctx context.Context) (zones []string, err error) {
	var region *compute.Region
	err = m.request(ctx, "look up region "+m.d.Region, func() (err error) {
		region, err = m.Compute.Regions.Get(m.d.Project, m.d.Region).Context(ctx).Do()
		return err
	})
	if missing(err) {
		return nil, fmt.Errorf("there is no region %s: `gcloud compute regions list` shows them", m.d.Region)
	}
	if err != nil {
		return nil, err
	}
	for _, url := range region.Zones {
		zones = append(zones, last(url))
	}
	slices.Sort(zones)
	return zones, nil
}

// settle waits for unfinished operations on resources with our names. A new resource can be
// found only once its operation has begun, so an instance could be made twice otherwise.
func (m *Manager) settle(ctx context.Context) error {
	var pending []*compute.Operation
	err := m.request(ctx, "list unfinished operations", func() error {
		pending = nil
		return m.Compute.GlobalOperations.AggregatedList(m.d.Project).Filter(`status != "DONE"`).
			Pages(ctx, func(page *compute.OperationAggregatedList) error {
				for _, scope := range page.Items {
					pending = append(pending, scope.Operations...)
				}
				return nil
			})
	})
	if err != nil {
		return err
	}
	for _, op := range pending {
		if name := last(op.TargetLink); name == m.d.Prefix() || strings.HasPrefix(name, m.d.Prefix()+"-") {
			// Its error is of no interest: whatever is missing is made again.
			if err := m.finished(ctx, "wait for "+name, op); ctx.Err() != nil {
				return err
			}
		}
	}
	return nil
}

// ensure makes a resource as it is wanted. With dryRun it only says what it would do.
func (m *Manager) ensure(ctx context.Context, r *resource, dryRun bool) error {
	end, created, updated := time.Now().Add(timeout), false, false
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		f, err := r.look(ctx)
		switch {
		case err != nil:
			return err
		case f == nil && dryRun:
			m.say("would create %s", r)
			return nil
		case f == nil:
			if err = r.create(ctx); err == nil {
				m.say("created %s", r)
				created = true
				continue
			} else if !taken(err) || time.Now().After(end) {
				return m.nameTaken(r, err)
			}
			// An earlier command may have begun to make it.
		case f.foreign:
			return m.nameTaken(r, &Fault{What: "create " + r.String(), Reason: "a resource with this name exists, and ecsctl has not made it", status: 409})
		case len(f.differs) == 0:
			return nil
		case r.update == nil || updated && time.Now().After(end):
			return fmt.Errorf("%s is not as it should be (%s), and it can't be changed: remove the cluster and create it again", r, strings.Join(f.differs, "; "))
		case dryRun:
			m.say("would change %s: %s", r, strings.Join(f.differs, "; "))
			return nil
		default:
			if err := r.update(ctx); err != nil {
				return err
			}
			updated = true
			if !created { // else what can be set only afterwards
				m.say("changed %s: %s", r, strings.Join(f.differs, "; "))
			}
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// nameTaken adds what to do when somebody else has the name.
func (m *Manager) nameTaken(r *resource, err error) error {
	fault := new(Fault)
	if errors.As(err, &fault) && taken(err) {
		fault.Remedy = fmt.Sprintf("Set another name in %s (now %q), or remove that %s", m.d.Path, m.d.Name, r.kind)
	}
	return err
}
