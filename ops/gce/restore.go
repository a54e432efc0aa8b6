package gce

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"

	"ecs/internal/backupfile"
	"ecs/ops/backup"
	"ecs/ops/gce/handover"
)

// Restoration brings back a cluster that has lost all control nodes. One control instance restores the
// backup, and the others then join it as usual. None of them is a founder, so none ever makes an empty cluster.
type Restoration struct {
	// Backup is the chosen backup. It is zero if an interrupted command has restored one already.
	Backup backupfile.Entry
	// Resumed is set if the operator has chosen the backup in an earlier command, which was interrupted.
	Resumed bool
	// Layers says which images and sandboxes of the backup are not whole. It is zero if Backup is.
	Layers backup.Layers
	// Saved is the content of Backup, with the revocations of the other backups. It is nil if Backup is zero.
	Saved *backup.Contents

	m        *Manager
	packages *Packages
	existing []*Instance
	order    handover.Order
	files    []backupfile.File // nil if Backup is zero
}

func (m *Manager) mailbox() handover.Mailbox {
	return handover.Mailbox{Bucket: bucketStore{m.store, m.d.controlBucket()}}
}

func (m *Manager) results() bucketStore { return bucketStore{m.store, m.d.resultsBucket()} }

// PlanRestore looks for obstacles and reads a backup, but changes nothing. private is the content of the
// file with the key for backups. An empty id stands for the newest backup.
func (m *Manager) PlanRestore(ctx context.Context, p *Packages, private, id string) (_ *Restoration, err error) {
	r := &Restoration{m: m, packages: p}
	if r.existing, err = m.checkCreate(ctx, p); err != nil {
		return nil, err
	}
	if controls := ofRole(r.existing, roleControl); len(controls) > 0 {
		if r.order, err = m.mailbox().Order(ctx); err != nil {
			return nil, err
		}
		if withName(present(controls), r.order.Instance) == nil || id != "" && id != r.order.Backup {
			return nil, fmt.Errorf("nothing was changed, because the cluster %s still has control nodes, whose state may be newer than the backup. "+
				"If they work, `ecsctl dep create %s` replaces the lost ones. To go back to a backup, delete them first:\n%s", m.d.Name, m.d.Path, m.d.howToDelete(controls...))
		}
		m.project.say("continuing the interrupted restore of %s", r.order.Backup)
		if r.Resumed, id = true, r.order.Backup; formed(controls) {
			return r, nil
		}
	}
	r.Backup, r.files, err = backup.Pick(ctx, m.results(), private, backup.Choice{ID: id})
	if errors.Is(err, backup.ErrNoBackup) {
		return nil, fmt.Errorf("there is no backup in gs://%s: check project and name in %s, or make an empty cluster with `ecsctl dep create %[2]s`", m.d.resultsBucket(), m.d.Path)
	} else if err != nil {
		return nil, fmt.Errorf("read a backup from gs://%s: %w", m.d.resultsBucket(), err)
	}
	r.Saved, err = backup.Parse(r.files)
	if err == nil {
		err = r.Saved.KeepRevocations(ctx, m.results(), private)
	}
	if err == nil {
		r.Layers, err = r.Saved.CheckLayers(ctx, m.results(), false)
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", r.Backup.ID, err)
	}
	// Two commands at the same time choose the same name, and no node in the backup has it.
	sum := sha256.Sum256([]byte(r.Backup.ID))
	r.order = handover.Order{Backup: r.Backup.ID, Instance: m.d.named(fmt.Sprintf("%s-%x", roleControl, sum[:3]))}
	return r, nil
}

func (d *Deployment) howToDelete(all ...*Instance) string {
	var lines []string
	for _, i := range all {
		lines = append(lines, fmt.Sprintf("    gcloud compute instances delete %s --zone %s --project %s", i.Name, i.Zone, d.Project))
	}
	return strings.Join(lines, "\n")
}

// Run creates what the cluster lacks, waits for at most within until the first control node has restored the
// backup, and adds the others. It returns the public address. Finish must follow, unless dryRun is set.
func (r *Restoration) Run(ctx context.Context, within time.Duration, dryRun bool) (address string, err error) {
	m, sends := r.m, r.files != nil && !dryRun
	if sends {
		if err := r.admitOperator(); err != nil {
			return "", err
		}
		if err := r.replaceState(); err != nil {
			return "", err
		}
	}
	first, err := m.d.Local().FirstKey()
	if err != nil {
		return "", err
	}
	address, next, err := m.provide(ctx, r.packages, r.existing, first, dryRun)
	if err != nil {
		return "", err
	}
	if r.existing, err = m.removeFailed(ctx, r.existing, nil, dryRun); err != nil {
		return "", err
	}
	if sends {
		if err := r.start(ctx, next.control); err != nil {
			return "", err
		}
		if err := r.send(ctx, within); err != nil {
			return "", err
		}
	}
	return address, m.populate(ctx, r.existing, next, false, dryRun)
}

// replaceState puts the restored state among the files, because the instance has no key with which to read backups.
// A repeated command sends the same state, so that the instance can continue.
func (r *Restoration) replaceState() error {
	var restored bytes.Buffer
	err := r.Saved.Archive(&restored)
	i := slices.IndexFunc(r.files, func(f backupfile.File) bool { return f.Name == backupfile.State })
	r.files[i].Data = restored.Bytes()
	return err
}

// start creates the instance that restores the backup, unless it exists.
func (r *Restoration) start(ctx context.Context, template *compute.InstanceTemplate) error {
	all, err := r.m.Instances(ctx)
	if err != nil || withName(all, r.order.Instance) != nil {
		return err
	}
	// The operator may have taken a long time to confirm.
	if controls := ofRole(all, roleControl); len(controls) > 0 {
		return fmt.Errorf("nothing was restored, because another command has created control nodes meanwhile: %s", namesOf(controls))
	}
	if err := r.m.mailbox().Begin(ctx, r.order); err != nil {
		return err
	}
	c := &crowd{machines: r.m.machines, present: present(all)}
	err = c.add(ctx, template, r.order.Instance)
	r.existing = c.present
	return errors.Join(err, r.m.project.settle(ctx))
}

// send hands the backup to the instance, and waits until that has published the cluster's authority.
func (r *Restoration) send(ctx context.Context, within time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	m, name := r.m, r.order.Instance
	sender := handover.Sender{Mailbox: m.mailbox(), Files: r.files}
	goal := "asked for the backup"
	err := m.await(limited, func() (string, bool, error) {
		all, err := m.Instances(limited)
		if err != nil {
			return "", false, err
		}
		if r.existing = all; withName(present(all), name) == nil {
			return "", false, fmt.Errorf("the machine %s was stopped or deleted: run the same command again", name)
		}
		if withName(all, name).Authority != "" {
			return name + " has restored " + r.order.Backup, true, nil
		}
		if failed := m.setups.failures(limited, ofRole(all, roleControl)); len(failed) > 0 {
			return "", false, failed[0]
		}
		sent, err := sender.Step(limited)
		if sent {
			goal = "restored the backup"
		}
		return fmt.Sprintf("waiting until %s has %s", name, goal), false, err
	})
	if failure, ok := errors.AsType[*SetupFailure](err); ok {
		return giveUp(m.d, failure, "restore")
	}
	i := withName(r.existing, name)
	if err == nil || ctx.Err() != nil || i == nil {
		return cmp.Or(ctx.Err(), err)
	}
	if limited.Err() != nil {
		err = fmt.Errorf("%s has not %s within %s", name, goal, within)
	}
	return fmt.Errorf("%w\n`%s` shows its messages. Run the same command again to continue. To use other packages or another backup, delete the machine first:\n%s",
		err, m.d.logOf(i), m.d.howToDelete(i))
}

// Finish removes the agents of the backup whose machines are gone, for which it waits until their leases have
// expired. It then marks the restore as complete.
func (r *Restoration) Finish(ctx context.Context, fleet Fleet) error {
	err := r.m.await(ctx, func() (string, bool, error) {
		left, err := r.removeGone(ctx, fleet)
		if left == 0 {
			return "", true, err
		}
		return fmt.Sprintf("the cluster works; waiting until the leases on %d lost machines have expired", left), false, err
	})
	if err != nil {
		return fmt.Errorf("the cluster is restored, but still lists agents whose machines are gone: %w\nRun the same command again to remove them", err)
	}
	return r.m.mailbox().End(ctx)
}

// removeGone removes the agents that have no instance, and returns how many of them cannot be removed yet.
func (r *Restoration) removeGone(ctx context.Context, fleet Fleet) (left int, _ error) {
	// The nodes are listed first, so that a new machine is never taken for a lost one.
	nodes, err := fleet.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	all, err := r.m.Instances(ctx)
	if err != nil {
		return 0, err
	}
	for _, n := range nodes {
		if !r.m.d.isMachineName(n.Name) || withName(all, n.Name) != nil {
			continue
		}
		if !(&agent{node: &n}).silent() || n.Attempts > 0 {
			left++
		} else if _, err := fleet.Leave(ctx, n.ID, true); leavingAlready(err) != nil {
			return 0, err
		} else if err != nil {
			left++
		}
	}
	return left, nil
}

// checkFounding returns an error if an empty cluster would take the place of one that can be restored.
func (m *Manager) checkFounding(ctx context.Context, all []*Instance) error {
	order, err := m.mailbox().Order(ctx)
	if err != nil {
		return err
	}
	if i := withName(all, order.Instance); i != nil {
		return fmt.Errorf("nothing was changed, because a restore is unfinished: continue it with `ecsctl dep restore %s`, or give it up:\n%s", m.d.Path, m.d.howToDelete(i))
	}
	if m.Anew {
		return nil
	}
	newest, err := m.newestBackup(ctx)
	if err != nil || newest.IsZero() {
		return err
	}
	return fmt.Errorf("nothing was changed, because no control node of the cluster %s runs, and gs://%s has a backup from %s. "+
		"If the machines are only stopped, start them. Otherwise bring the cluster back with `ecsctl dep restore %s`, or add --new for an empty cluster",
		m.d.Name, m.d.resultsBucket(), newest.UTC().Format(time.RFC3339), m.d.Path)
}
