package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ecs/internal/gce"
	"ecs/internal/lazy"
	"ecs/internal/localimage"
)

// Deployment describes a cluster on Google Compute Engine: the content of a
// deployment.json, with the defaults filled in.
type Deployment struct {
	Path string // of the file

	Name         string // of the cluster
	Project      string // id of the Google Cloud project
	Region       string
	Zones        []string // in which control nodes and agents run; empty: those with the machine type
	Nodes        int      // machines at first; `ecsctl dep scale` changes the number
	ControlNodes int      // machines that also run a control node
	MachineType  string
	DiskGB       int    // the size of each machine's disk, which also has the images of tasks
	Image        string // of the machines' disks: an image or an image family
	Spot         bool   // machines without a control node are Spot machines
	Runtime      string // the agents' setting; empty: auto
	Subnetwork   string // an existing subnet; empty: ECS creates a network
	subnet       subnet
	Access       Access
	// ExternalAddresses gives each machine a public address. Otherwise they share those of a NAT.
	ExternalAddresses bool
	externalAddresses *bool // as the file has it
	// ArtifactRegistry names the repositories that the agents read with the machines' accounts.
	ArtifactRegistry []string
	repositories     []gce.Repository // the same, parsed
	// EgressAllow and EgressDeny are the agents' settings: private networks that tasks may reach, and others that they may not.
	EgressAllow, EgressDeny []string
	// LocalImages is the agents' setting, for images that the machines' disk image or their setup brings along.
	LocalImages []string
	Setup       Setup

	listed pools // as the file has them; nil if it lacks the key
	pools  pools // all, with what they inherit and what Google knows; preflight.checkDeployment sets it

	Public     Public
	Warnings   []string // about the file, for people
	misspelled []error  // unknown keys that resemble a known one; no machine is made from such a file
	ignored    []string // the unknown keys at the top of the file
}

// Public is how the cluster serves its callers.
type Public struct {
	APIDomain, DocsDomain string
	APICert, APIKey       string // paths
	DocsCert, DocsKey     string
	PortDomain            string // below which the ports of tasks have addresses
	PortCert, PortKey     string // paths
	Credentials           string // path of an htpasswd file
	TLSVersions           []string
	TLSCiphers            []string
	PerAddress, PerKey    CallerLimits
	SignalFxToken         string // with which control nodes send metrics
	SignalFxRealm         string
}

// CallerLimits are limits for one caller at one control node. nil: the control node's
// default.
type CallerLimits struct {
	Rate        *int // requests a second
	Connections *int // concurrent requests
}

// maxName is the longest name of a cluster. Accounts may have 30 characters
// (iam/v1, CreateServiceAccountRequest.accountId), and one is ecs-NAME-control.
const maxName = 18

const (
	defaultName         = "ecs"
	defaultNodes        = 3
	defaultControlNodes = 3
	defaultMachineType  = "e2-standard-2"
	defaultImage        = "projects/debian-cloud/global/images/family/debian-13"
)

// Read reads and checks a deployment.json. It does not open the files that it names; see
// Public.Check.
func Read(path string) (*Deployment, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the description of the deployment: %w", err)
	}
	d, err := Parse(text, path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, nil
}

// Parse parses the content of a deployment.json. Paths in it are relative to the folder
// of path.
func Parse(text []byte, path string) (*Deployment, error) {
	d := &Deployment{Path: path}
	if err := d.decode(text); err != nil {
		return nil, err
	}
	for _, file := range []*string{&d.Public.APICert, &d.Public.APIKey, &d.Public.DocsCert, &d.Public.DocsKey, &d.Public.PortCert, &d.Public.PortKey, &d.Public.Credentials} {
		// The error of a missing file would show its name, which is a secret here.
		if strings.Contains(*file, "\n") || strings.Contains(*file, "-----BEGIN") || strings.Contains(*file, ":$") {
			return nil, errors.New("api_cert, api_key, docs_cert, docs_key, port_cert, port_key and api_credentials take the path of a file, but one of them has a file's content")
		}
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	if err := errors.Join(d.Setup.locate(filepath.Dir(path)), d.complete()); err != nil {
		return nil, err
	}
	if err := d.listed.check(d, filepath.Dir(path)); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *Deployment) warn(format string, args ...any) {
	d.Warnings = append(d.Warnings, fmt.Sprintf(format, args...))
}

// complete fills in the defaults and checks the values.
func (d *Deployment) complete() error {
	d.Name = cmp.Or(d.Name, defaultName)
	d.MachineType = cmp.Or(d.MachineType, defaultMachineType)
	d.Image = cmp.Or(d.Image, defaultImageFor(d.MachineType))
	d.DiskGB = cmp.Or(d.DiskGB, gce.DefaultDiskGB)
	d.Nodes = cmp.Or(d.Nodes, defaultNodes)
	if d.Region == "" && len(d.Zones) > 0 {
		d.Region = regionOf(d.Zones[0])
	}
	d.ExternalAddresses = *cmp.Or(d.externalAddresses, new(!d.Access.Internal))
	network := errors.Join(d.completeSubnet(), d.Access.complete())
	var err error
	if d.repositories, err = gce.ParseRepositories(d.ArtifactRegistry); err != nil {
		err = fmt.Errorf("artifact_registry: %w", err)
	}
	return errors.Join(d.checkNames(), d.checkPlace(), d.checkNumbers(), d.Public.completePortDomain(), network, err)
}

var (
	// https://cloud.google.com/compute/docs/instances/arm-on-compute
	armMachines = lazy.Regexp(`^(t2a|c4a|n4a)-`)
	// The fourth generation of machines has no persistent disks:
	// https://cloud.google.com/compute/docs/disks/hyperdisks
	hyperdiskMachines = lazy.Regexp(`^[a-z]4[a-z]?-`)
)

// architectureOf returns that of a machine type, as Debian names it.
func architectureOf(machineType string) string {
	if armMachines().MatchString(machineType) {
		return "arm64"
	}
	return "amd64"
}

func defaultImageFor(machineType string) string {
	if architectureOf(machineType) == "arm64" {
		return defaultImage + "-arm64"
	}
	return defaultImage
}

// A disk below minDiskGB would leave little room for images beside the system. Google has none above maxDiskGB.
const minDiskGB, maxDiskGB = 20, 64 << 10

func diskType(machineType string) string {
	if hyperdiskMachines().MatchString(machineType) {
		return "hyperdisk-balanced"
	}
	return "pd-balanced"
}

var (
	// The patterns are those of the Compute API's description (compute/v1).
	namePattern    = lazy.Regexp(`^[a-z]([-a-z0-9]*[a-z0-9])?$`)
	projectPattern = lazy.Regexp(`^([-a-z0-9.]+:)?[a-z][-a-z0-9]{4,28}[a-z0-9]$`)
	zonePattern    = lazy.Regexp(`^[a-z]+-[a-z]+[0-9]+-[a-z]$`)
	regionPattern  = lazy.Regexp(`^[a-z]+-[a-z]+[0-9]+$`)
	machinePattern = lazy.Regexp(`^[a-z][-a-z0-9]*$`)
)

func (d *Deployment) checkNames() error {
	var faults []error
	if !namePattern().MatchString(d.Name) || len(d.Name) > maxName {
		faults = append(faults, fmt.Errorf("name %q: want at most %d lower-case letters, digits and dashes, beginning with a letter", d.Name, maxName))
	}
	switch {
	case d.Project == "":
		faults = append(faults, errors.New("project is missing: add the id of your Google Cloud project, which `gcloud projects list` shows"))
	case !projectPattern().MatchString(d.Project):
		faults = append(faults, fmt.Errorf("project %q: want the project's id, such as my-project-123456, not its name or number; `gcloud projects list` shows it", d.Project))
	}
	if !machinePattern().MatchString(d.MachineType) {
		faults = append(faults, badMachineType(d.MachineType))
	}
	if !slices.Contains([]string{"", runtimeAuto, runtimeDocker}, d.Runtime) {
		faults = append(faults, fmt.Errorf("runtime %q: want %s or %s", d.Runtime, runtimeAuto, runtimeDocker))
	}
	if _, err := localimage.Parse(d.LocalImages); err != nil {
		faults = append(faults, fmt.Errorf("local_images %w", err))
	}
	faults = append(faults, d.checkEgress())
	return errors.Join(faults...)
}

func badMachineType(name string) error {
	return fmt.Errorf("machine_type %q: want a name such as %s; `gcloud compute machine-types list` shows them", name, defaultMachineType)
}

func (d *Deployment) checkPlace() error {
	if d.Region == "" {
		return errors.New("region is missing: add one such as europe-west1; `gcloud compute regions list` shows them")
	}
	if !regionPattern().MatchString(d.Region) {
		hint := ""
		if zonePattern().MatchString(d.Region) {
			hint = fmt.Sprintf("; that is a zone, and its region is %s", regionOf(d.Region))
		}
		return fmt.Errorf("region %q: want a name such as europe-west1%s", d.Region, hint)
	}
	var faults []error
	for i, zone := range d.Zones {
		switch {
		case !zonePattern().MatchString(zone):
			faults = append(faults, fmt.Errorf("zones: %q: want a name such as %s-b", zone, d.Region))
		case regionOf(zone) != d.Region:
			faults = append(faults, fmt.Errorf("zones: %s is not in the region %s: all machines of a cluster are in one region", zone, d.Region))
		case slices.Contains(d.Zones[:i], zone):
			faults = append(faults, fmt.Errorf("zones: %s is given twice", zone))
		}
	}
	return errors.Join(faults...)
}

// regionOf returns the region of a zone: europe-west1 for europe-west1-b.
func regionOf(zone string) string {
	if cut := strings.LastIndexByte(zone, '-'); cut > 0 {
		return zone[:cut]
	}
	return zone
}

// maxNodes limits the number of machines, against a slip of the finger.
const maxNodes = 1000

func (d *Deployment) checkNumbers() error {
	if d.Nodes < 1 || d.Nodes > maxNodes {
		return fmt.Errorf("number_of_nodes %d: want 1 to %d", d.Nodes, maxNodes)
	}
	given := d.ControlNodes != 0
	if !given {
		d.ControlNodes = min(defaultControlNodes, (d.Nodes+1)/2*2-1) // odd
	}
	switch {
	case d.ControlNodes != 1 && d.ControlNodes != 3 && d.ControlNodes != 5:
		return fmt.Errorf("control_nodes %d: want 1, 3 or 5: an even number survives no more failures than one less", d.ControlNodes)
	case d.ControlNodes > d.Nodes:
		return fmt.Errorf("control_nodes is %d but number_of_nodes is %d: control nodes are some of the nodes, so want at least %d nodes", d.ControlNodes, d.Nodes, d.ControlNodes)
	case d.ControlNodes == 1:
		d.warn("the cluster has one control node: if its machine fails, the cluster stops and its tasks may be lost; with number_of_nodes 3 or more it has three")
	}
	if len(d.Zones) > 0 {
		return d.checkSpread(d.Zones)
	}
	return nil
}

// checkSpread returns an error if the control nodes can't be in distinct zones.
func (d *Deployment) checkSpread(zones []string) error {
	if len(zones) >= min(d.ControlNodes, defaultControlNodes) {
		if d.ControlNodes > len(zones) {
			d.warn("%d control nodes are in %d zones, so some share a zone", d.ControlNodes, len(zones))
		}
		return nil
	}
	return fmt.Errorf("%d control nodes need three zones, and there are %d (%s): without the zone that has most of them the cluster would stop. "+
		"Name three zones of the region %s, none at all (then ecsctl chooses), or set control_nodes to 1", d.ControlNodes, len(zones), strings.Join(zones, ", "), d.Region)
}

// Here returns the deployment to which this instance belongs, as far as a Scaler needs it.
func Here(ctx context.Context) (*Deployment, error) {
	self, err := gce.ReadSelf(ctx)
	if err != nil {
		return nil, err
	}
	name, err := gce.Attribute(ctx, labelCluster)
	if err == nil && name == "" {
		err = fmt.Errorf("this instance has no attribute %s: it was not made by `ecsctl dep create`", labelCluster)
	}
	if err != nil {
		return nil, err
	}
	d := &Deployment{Name: name, Project: self.Project, Region: regionOf(self.Zone)}
	if d.Subnetwork, err = gce.Attribute(ctx, attributeSubnet); err != nil {
		return nil, err
	}
	return d, d.completeSubnet()
}
