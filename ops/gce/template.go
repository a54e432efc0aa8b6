package gce

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/internal/gce"
	"ecs/internal/lazy"
)

//go:embed startup.sh
var startupScript string

// machine is what distinguishes the instances of one template.
type machine struct {
	role     string
	pool     *pool
	packages string // bucket and folder of the packages
	runtime  string // the agent's setting
	firstKey string // the first admin key and the hash of its secret
	settings string // a hash of the control nodes' settings and certificates
}

// template returns the instance template for a role. Its name has a hash of its content, so
// that a changed one is a new template.
func (d *Deployment) template(of machine) (*compute.InstanceTemplate, error) {
	kind, labels := of.pool, d.labels()
	labels[labelRole] = of.role
	p := &compute.InstanceProperties{
		Description: d.mark(), MachineType: kind.MachineType, Labels: labels,
		Tags: &compute.Tags{Items: []string{d.Prefix(), d.named(of.role)}},
		Disks: []*compute.AttachedDisk{{Boot: true, AutoDelete: true, InitializeParams: &compute.AttachedDiskInitializeParams{
			SourceImage: kind.image, DiskSizeGb: int64(kind.diskGB), DiskType: diskType(kind.MachineType), Labels: d.labels()}}},
		NetworkInterfaces:      []*compute.NetworkInterface{{Subnetwork: d.subnet.path()}},
		ServiceAccounts:        []*compute.ServiceAccount{{Email: d.account(of.role), Scopes: []string{compute.CloudPlatformScope}}},
		ShieldedInstanceConfig: &compute.ShieldedInstanceConfig{EnableSecureBoot: true, EnableVtpm: true, EnableIntegrityMonitoring: true},
		Scheduling:             kind.scheduling(of.role),
	}
	if d.ExternalAddresses { // images of tasks and Debian's packages come from the Internet
		p.NetworkInterfaces[0].AccessConfigs = []*compute.AccessConfig{{Type: "ONE_TO_ONE_NAT", Name: "External NAT"}}
	}
	attributes := map[string]string{
		"startup-script": startupScript, "block-project-ssh-keys": "TRUE",
		"ecs-cluster": d.Name, "ecs-role": of.role, "ecs-packages": of.packages, attributeRuntime: of.runtime,
	}
	// Nobody reads this; it makes a changed template. The disk still names the family, so that the Scaler's
	// machines get the newest image without an upgrade, and can be created after this one is deleted.
	attributes["ecs-image"] = kind.newestImage
	kind.setup.addAttributes(attributes)
	if notice := p.Scheduling.PreemptionNoticeDuration; notice != nil {
		attributes[gce.AttributeNotice] = strconv.FormatInt(notice.Seconds, 10)
	}
	if kind.diskGB != gce.DefaultDiskGB {
		attributes[gce.AttributeDiskGB] = strconv.Itoa(kind.diskGB)
	}
	if len(d.EgressAllow) > 0 {
		attributes["ecs-egress-allow"] = strings.Join(d.EgressAllow, ",")
	}
	if denied := d.egressDeny(); len(denied) > 0 {
		attributes["ecs-egress-deny"] = strings.Join(denied, ",")
	}
	if len(d.LocalImages) > 0 {
		attributes["ecs-local-images"] = strings.Join(d.LocalImages, ",")
	}
	attributes[attributeDocker] = d.dockerSettings()
	if d.subnet.given {
		attributes[attributeSubnet] = d.subnet.path()
	}
	var prefixes []string
	for _, r := range d.repositories {
		prefixes = append(prefixes, r.Prefix)
	}
	if len(prefixes) > 0 {
		attributes[gce.AttributeRepositories] = strings.Join(prefixes, ",")
	}
	if of.role == roleAgent {
		labels[labelPool] = kind.Name
		kind.addAttributes(attributes)
		p.GuestAccelerators = kind.accelerators()
		if err := d.addDataDisks(kind, p, attributes); err != nil {
			return nil, fmt.Errorf("write the instance template: %w", err)
		}
	} else {
		attributes["ecs-control-bucket"], attributes["ecs-first-key"] = d.controlBucket(), of.firstKey
		// This is not in the settings in the control bucket, because machines with older packages read
		// those at each boot too, and their ecs-control refuses to start with an unknown setting.
		attributes["ecs-results-bucket"] = d.resultsBucket()
		attributes["ecs-settings"] = of.settings // nobody reads it; it makes a changed template
	}
	p.Metadata = metadata(attributes)
	content, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("write the instance template: %w", err)
	}
	sum := sha256.Sum256(content)
	hash := hex.EncodeToString(sum[:4])
	labels[labelTemplate] = hash
	return &compute.InstanceTemplate{Name: d.named(of.role + "-" + hash), Description: d.mark(), Properties: p}, nil
}

// addAttributes adds the agent's settings that come from its pool.
func (p *pool) addAttributes(to map[string]string) {
	to[gce.AttributePool] = p.Name
	if len(p.Labels) > 0 {
		to[gce.AttributeLabels] = strings.Join(p.labelList(), ",")
	}
	if p.Team != "" {
		to[gce.AttributeTeam] = p.Team
	}
}

// immovable matches H4D, bare metal, Z3 with more than 18 TiB of local SSD, and Z4D with more than 42 TiB:
// https://docs.cloud.google.com/compute/docs/instances/live-migration-process#limitations
var immovable = lazy.Regexp(`^h4d-|-metal$|^z3-highmem-(88|88-highlssd|176.*)$|^z4d-highmem-(192-highlssd|384.*)$`)

// scheduling lets Google move instances to other hosts while they run. That pauses them for
// much less than the 10 s of a lease. Only agents may be Spot machines: Google deletes
// those at any time, after a notice.
func (p *pool) scheduling(role string) *compute.Scheduling {
	if p.Spot && role == roleAgent {
		no := false
		return &compute.Scheduling{ProvisioningModel: "SPOT", InstanceTerminationAction: "DELETE", OnHostMaintenance: "TERMINATE", AutomaticRestart: &no,
			PreemptionNoticeDuration: &compute.Duration{Seconds: gce.NoticeSeconds}}
	}
	yes, maintenance := true, "MIGRATE"
	// Google can't move these, and refuses the instance otherwise.
	if p.GPUs > 0 || immovable().MatchString(p.MachineType) {
		maintenance = "TERMINATE"
	}
	return &compute.Scheduling{ProvisioningModel: "STANDARD", OnHostMaintenance: maintenance, AutomaticRestart: &yes}
}

func metadata(attributes map[string]string) *compute.Metadata {
	m := &compute.Metadata{}
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		value := attributes[key]
		m.Items = append(m.Items, &compute.MetadataItems{Key: key, Value: &value})
	}
	return m
}

func (bp *blueprint) templateResource(ctx context.Context, want *compute.InstanceTemplate) *resource {
	templates, project := bp.project.Compute.InstanceTemplates, bp.d.Project
	// The name has a hash of everything else.
	known := &compute.InstanceTemplate{Name: want.Name, Description: want.Description}
	return computeResource(bp.project, "instance template", want.Name, known, calls[compute.InstanceTemplate]{
		get:    templates.Get(project, want.Name).Context(ctx),
		insert: func(id string) changer { return templates.Insert(project, want).RequestId(id).Context(ctx) },
		delete: func(id string) changer { return templates.Delete(project, want.Name).RequestId(id).Context(ctx) },
	})
}

// readTemplate returns the instance template with a name.
func (p *project) readTemplate(ctx context.Context, name string) (t *compute.InstanceTemplate, err error) {
	err = p.request(ctx, "read instance template "+name, func() (err error) {
		t, err = p.Compute.InstanceTemplates.Get(p.d.Project, name).Context(ctx).Do()
		return err
	})
	return t, err
}

// templateHardware returns the hardware of the instances that a template makes.
func (bp *blueprint) templateHardware(ctx context.Context, name string) (hardware, error) {
	t, err := bp.project.readTemplate(ctx, name)
	if err != nil {
		return hardware{}, err
	}
	return hardwareOf(t.Properties), nil
}

// templates returns all instance templates of the cluster.
func (bp *blueprint) templates(ctx context.Context) (all []*compute.InstanceTemplate, err error) {
	err = bp.project.request(ctx, "list instance templates", func() error {
		all = nil
		return bp.project.Compute.InstanceTemplates.List(bp.d.Project).Pages(ctx, func(page *compute.InstanceTemplateList) error {
			for _, t := range page.Items {
				if t.Description == bp.d.mark() {
					all = append(all, t)
				}
			}
			return nil
		})
	})
	return all, err
}
