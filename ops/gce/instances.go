package gce

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/internal/gce"
	"ecs/proto/api"
)

// Instance is a machine of the cluster.
type Instance struct {
	Name, Zone     string
	Role           string // control | agent
	Pool           string // empty for a control instance
	Status         string // as in the Compute API: PROVISIONING, RUNNING, TERMINATED, ...
	Template       string // hash of its template
	Address        string // in the cluster's network
	Founder        bool   // it makes the cluster
	Authority      string // label of a control instance that has a certificate: the hash of the authority
	Spot           bool
	Leaving        bool // the Scaler chose it to be deleted
	surplus        bool // it is leaving only because it was not needed, so it can be taken back
	hardware       hardware
	id             uint64
	gvisor, script bool // the parts of its Setup
}

const (
	attributeFound   = "ecs-found"
	attributeRuntime = "ecs-runtime"
	// labelAuthority is set by a control instance once it has its certificate.
	labelAuthority = "ecs-authority"
	// labelLeaving marks an agent that the Scaler is about to remove, so that the next leader
	// goes on with the same one.
	labelLeaving = "ecs-leaving"
	// The values of labelLeaving: see Instance.surplus.
	forGood, asSurplus = "true", "surplus"
)

// ends reports whether the instance is being deleted or was stopped.
func (i *Instance) ends() bool {
	return slices.Contains([]string{"STOPPING", "PENDING_STOP", "STOPPED", "TERMINATED", "SUSPENDING", "SUSPENDED"}, i.Status)
}

func (i *Instance) hasSetup() bool { return i.gvisor || i.script }

// of reports whether the instance was made from the template with that name.
func (i *Instance) of(template string) bool { return strings.HasSuffix(template, "-"+i.Template) }

// machines lists, creates and deletes the instances of the cluster.
type machines struct {
	project *project
	d       *Deployment
	// beforeInsert is called before each request for a new instance, also a repeated one. It may be nil.
	beforeInsert func()
}

// list returns the machines of the cluster by zone and name. Others may have its label,
// because control nodes are found by it (setting join); they have no template of ours, and
// nobody but their owner may delete them. If the error is Partial, the result has the machines of
// the other zones.
func (ms *machines) list(ctx context.Context) (all []*Instance, err error) {
	var unreachable gce.Unreachable
	err = ms.project.request(ctx, "list the instances", func() error {
		all, unreachable = nil, nil
		return ms.project.Compute.Instances.AggregatedList(ms.d.Project).Filter("labels."+labelCluster+"="+ms.d.Name).
			Pages(ctx, func(page *compute.InstanceAggregatedList) error {
				unreachable.Add(page.Unreachables...)
				for name, scope := range page.Items {
					if scope.Warning != nil {
						unreachable.AddWarning(name, scope.Warning.Code)
					}
					for _, i := range scope.Instances {
						if i.Labels[labelTemplate] != "" {
							all = append(all, instanceOf(i))
						}
					}
				}
				return nil
			})
	})
	slices.SortFunc(all, func(a, b *Instance) int { return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(a.Name, b.Name)) })
	if err != nil {
		return nil, err
	}
	return all, unreachable.Near(ms.d.Region)
}

func instanceOf(i *compute.Instance) *Instance {
	one := &Instance{Name: i.Name, Zone: last(i.Zone), Role: i.Labels[labelRole], Status: i.Status, id: i.Id,
		Template: i.Labels[labelTemplate], Authority: i.Labels[labelAuthority], Leaving: i.Labels[labelLeaving] != ""}
	if one.Role == roleAgent {
		one.Pool = cmp.Or(i.Labels[labelPool], api.DefaultPool)
	}
	if len(i.NetworkInterfaces) > 0 {
		one.Address = i.NetworkInterfaces[0].NetworkIP
	}
	for _, item := range cmp.Or(i.Metadata, new(compute.Metadata)).Items {
		switch {
		case item.Key == attributeFound:
			one.Founder = true
		case item.Key == attributeGVisor && item.Value != nil:
			one.gvisor = *item.Value == "true"
		case item.Key == attributeScript && item.Value != nil:
			one.script = *item.Value != noScript
		}
	}
	one.hardware = hardwareOf(&compute.InstanceProperties{MachineType: i.MachineType, Scheduling: i.Scheduling,
		NetworkInterfaces: i.NetworkInterfaces, Disks: i.Disks, GuestAccelerators: i.GuestAccelerators,
		Metadata: i.Metadata})
	one.Spot, one.surplus = one.hardware.spot, i.Labels[labelLeaving] == asSurplus
	return one
}

func ofRole(all []*Instance, role string) []*Instance {
	return slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return i.Role != role })
}

// withName returns the instance with a name, or nil.
func withName(all []*Instance, name string) *Instance {
	if at := slices.IndexFunc(all, func(i *Instance) bool { return i.Name == name }); at >= 0 {
		return all[at]
	}
	return nil
}

// formed reports whether one of the instances has a control node that belongs to a cluster.
func formed(all []*Instance) bool {
	return slices.ContainsFunc(all, func(i *Instance) bool { return i.Authority != "" })
}

// newInstance creates an instance of the template. An empty name stands for a random one. The
// instance with founderName makes the cluster.
func (ms *machines) newInstance(ctx context.Context, t *compute.InstanceTemplate, zone, name string) (*Instance, error) {
	role := t.Properties.Labels[labelRole]
	name = cmp.Or(name, ms.d.named(role+"-"+strings.ToLower(rand.Text()[:6])))
	founder := name == ms.d.founderName()
	want := &compute.Instance{Name: name, Disks: ms.d.namedDisks(t, zone, name)}
	if founder {
		// What the request has replaces the template's, so all attributes are needed.
		yes := "true"
		want.Metadata = &compute.Metadata{Items: append(slices.Clone(t.Properties.Metadata.Items), &compute.MetadataItems{Key: attributeFound, Value: &yes})}
	}
	err := ms.project.change(ctx, fmt.Sprintf("create instance %s in %s", name, zone), func(id string) (*compute.Operation, error) {
		if ms.beforeInsert != nil {
			ms.beforeInsert()
		}
		return ms.project.Compute.Instances.Insert(ms.d.Project, zone, want).
			SourceInstanceTemplate(ms.d.global("instanceTemplates", t.Name)).RequestId(id).Context(ctx).Do()
	})
	if err != nil && !taken(err) { // taken: by a repetition after an error that had no effect, or by another founder
		return nil, err
	}
	ms.project.say("created instance %s in %s", name, zone)
	return &Instance{Name: name, Zone: zone, Role: role, Founder: founder}, nil
}

// outOfCapacity reports whether Google has no such machine left in a zone.
func outOfCapacity(err error) bool {
	fault := new(Fault)
	return errors.As(err, &fault) && fault.has("ZONE_RESOURCE_POOL_EXHAUSTED", "ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS", "stockout")
}

// setLeaving sets labelLeaving, or removes it if the value is "". The instance may be gone.
func (ms *machines) setLeaving(ctx context.Context, i *Instance, value string) error {
	err := ms.project.change(ctx, "label instance "+i.Name, func(id string) (*compute.Operation, error) {
		have, err := ms.project.Compute.Instances.Get(ms.d.Project, i.Zone, i.Name).Context(ctx).Do()
		if err != nil {
			return nil, err
		}
		next := &compute.InstancesSetLabelsRequest{Labels: maps.Clone(have.Labels), LabelFingerprint: have.LabelFingerprint}
		if next.Labels[labelLeaving] = value; value == "" {
			delete(next.Labels, labelLeaving)
		}
		return ms.project.Compute.Instances.SetLabels(ms.d.Project, i.Zone, i.Name, next).RequestId(id).Context(ctx).Do()
	})
	if missing(err) {
		return nil
	}
	return err
}

// deleteInstance deletes an instance, and returns without an error if it does not exist.
func (ms *machines) deleteInstance(ctx context.Context, i *Instance) error {
	err := ms.project.change(ctx, fmt.Sprintf("delete instance %s in %s", i.Name, i.Zone), func(id string) (*compute.Operation, error) {
		return ms.project.Compute.Instances.Delete(ms.d.Project, i.Zone, i.Name).RequestId(id).Context(ctx).Do()
	})
	if err != nil && !missing(err) {
		return err
	}
	ms.project.say("deleted instance %s", i.Name)
	return nil
}

// join puts the control instances of a zone into its group, behind the load balancer.
func (ms *machines) join(ctx context.Context, zone string, all []*Instance) error {
	group := ms.d.named(zone)
	var members []string
	err := ms.project.request(ctx, "list the members of instance group "+group, func() error {
		members = nil
		return ms.project.Compute.InstanceGroups.ListInstances(ms.d.Project, zone, group, &compute.InstanceGroupsListInstancesRequest{}).
			Pages(ctx, func(page *compute.InstanceGroupsListInstances) error {
				for _, i := range page.Items {
					members = append(members, last(i.Instance))
				}
				return nil
			})
	})
	if err != nil {
		return err
	}
	add := &compute.InstanceGroupsAddInstancesRequest{}
	for _, i := range all {
		if i.Role == roleControl && i.Zone == zone && !slices.Contains(members, i.Name) {
			add.Instances = append(add.Instances, &compute.InstanceReference{Instance: ms.d.zonal(zone, "instances", i.Name)})
		}
	}
	if len(add.Instances) == 0 {
		return nil
	}
	return ms.project.change(ctx, "add instances to group "+group, func(id string) (*compute.Operation, error) {
		return ms.project.Compute.InstanceGroups.AddInstances(ms.d.Project, zone, group, add).RequestId(id).Context(ctx).Do()
	})
}
