package gce

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"google.golang.org/api/compute/v1"
)

const networkUserRole = "roles/compute.networkUser"

// askOwner returns a request to the network's owner. Each command has a line of its own, so that it can be copied.
func askOwner(commands ...string) string {
	return "The network's owner has to run:\n    " + strings.Join(commands, "\n    ")
}

// subnetCommand returns the command that lets a member use the subnet, if verb is add, or ends that, if it is remove.
func subnetCommand(s subnet, verb, who string) string {
	return fmt.Sprintf("gcloud compute networks subnets %s-iam-policy-binding %s --project %s --region %s --member %s --role %s",
		verb, s.name, s.project, s.region, shellescape.Quote(who), networkUserRole)
}

// ruleCommand returns the command that creates a firewall rule, or corrects one that exists.
func ruleCommand(s subnet, r *compute.Firewall, exists bool) string {
	command := fmt.Sprintf("gcloud compute firewall-rules create %s --project %s --network %s --direction INGRESS", r.Name,
		s.project, last(s.network))
	if exists {
		command = fmt.Sprintf("gcloud compute firewall-rules update %s --project %s", r.Name, s.project)
	}
	var allowed []string
	for _, a := range r.Allowed {
		if len(a.Ports) == 0 {
			allowed = append(allowed, a.IPProtocol)
		}
		for _, ports := range a.Ports {
			allowed = append(allowed, a.IPProtocol+":"+ports)
		}
	}
	flag := func(name string, values []string) {
		if len(values) > 0 {
			command += " --" + name + " " + strings.Join(values, ",")
		}
	}
	flag("allow", allowed)
	flag("source-ranges", r.SourceRanges)
	flag("source-service-accounts", r.SourceServiceAccounts)
	flag("target-service-accounts", r.TargetServiceAccounts)
	return command
}

// sharedVPC tells the operator what the owner of another project's network has to do for the cluster, and checks it.
// Its methods do nothing if the subnet is in the cluster's project.
type sharedVPC struct{ m *Manager }

// request creates the service accounts of a new cluster and then returns an error with the owner's commands. The
// owner cannot act earlier, because Google grants no role to an account that does not exist.
func (v sharedVPC) request(ctx context.Context, dryRun bool) error {
	d, bp := v.m.d, v.m.blueprint
	if !d.subnet.shared {
		return nil
	}
	control := bp.serviceAccount(ctx, roleControl)
	if f, err := control.look(ctx); err != nil || f != nil {
		return err
	}
	commands := []string{subnetCommand(d.subnet, "add", member(d.account(roleControl)))}
	for _, r := range rulesOf(d).all() {
		commands = append(commands, ruleCommand(d.subnet, r, false))
	}
	if dryRun {
		v.m.project.say("would stop after creating the service accounts. %s", askOwner(commands...))
		return nil
	}
	for _, r := range []*resource{bp.serviceAccount(ctx, roleAgent), control} {
		if err := v.m.project.ensure(ctx, r, false); err != nil {
			return err
		}
	}
	return fmt.Errorf("only the service accounts exist so far, because the subnet is in a Shared VPC. "+
		"%s\nThen run this command again", askOwner(commands...))
}

// farewell returns the owner's commands that undo those of request, or "". It must be called before the accounts are deleted,
// because Google's policies then name an account by its former id.
func (v sharedVPC) farewell(ctx context.Context, deleted bool) (string, error) {
	templates, err := v.m.blueprint.templates(ctx)
	if err != nil {
		return "", err
	}
	d := *v.m.d
	if len(templates) > 0 { // for a move, deployment.json already names the next subnet
		parts := subnetPath().FindStringSubmatch(subnetOf(templates[0]))
		d.subnet = subnet{project: parts[1], region: parts[2], name: parts[3], shared: parts[1] != d.Project}
	}
	if !d.subnet.shared {
		return "", nil
	}
	var commands []string
	for _, r := range rulesOf(&d).all() {
		commands = append(commands, fmt.Sprintf("gcloud compute firewall-rules delete %s --project %s --quiet", r.Name, d.subnet.project))
	}
	account, err := v.m.blueprint.readAccount(ctx, roleControl)
	if account != nil {
		who := member(account.Email)
		if deleted {
			who = "deleted:" + who + "?uid=" + account.UniqueId
		}
		commands = append(commands, subnetCommand(d.subnet, "remove", who))
	}
	return "the cluster's firewall rules and role remain in the Shared VPC when it is removed. " + askOwner(commands...), err
}

// subnetUsableFile is an object in the control bucket. It exists once a Scaler has had access to a shared subnet.
const subnetUsableFile = "scaler-has-subnet"

// confirmSubnet checks that the Scaler's account has its role on a shared subnet. The operator cannot check that, because
// the role can come from policies that only the network's owner may read.
func (store *objectStore) confirmSubnet(ctx context.Context) error {
	if _, err := store.project.readSubnet(ctx); err != nil {
		return err
	}
	return store.put(ctx, store.d.controlBucket(), subnetUsableFile, []byte("true"))
}

// AwaitSubnet waits until the Scaler of a running cluster has confirmed that it may create machines in a shared subnet.
// If the Scaler may not, the error has the command for the network's owner.
func (m *Manager) AwaitSubnet(ctx context.Context) error {
	if !m.d.subnet.shared {
		return nil
	}
	before, err := m.store.scalerError(ctx) // the owner may have acted since
	if err != nil {
		return err
	}
	return m.await(ctx, func() (string, bool, error) {
		if usable, err := m.store.read(ctx, m.d.controlBucket(), subnetUsableFile); err != nil || usable != nil {
			return "", true, err
		}
		failed, err := m.store.scalerError(ctx)
		if failed != nil && failed.Lasting && (before == nil || !failed.Time.Equal(before.Time)) {
			err = errors.New("the cluster runs, but its scaler cannot add machines: " + failed.Text + "\nThen run this command again")
		}
		return "waiting until the scaler has checked its access to the subnet", false, err
	})
}
