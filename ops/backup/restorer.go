package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"ecs/ops/enroll"
	"ecs/ops/usage"
)

// Restorer turns the control node on this machine, which has no state, into the first member of a restored cluster.
type Restorer struct {
	Founder enroll.Founder
	// Store is the URL of the object store that the restored cluster uses. If it is empty, that of the backup applies.
	Store string
	// Credentials is the content of the control node's file with credentials for the store, or nil.
	Credentials []byte
	// Copy makes a separate cluster for a drill; see the function Copy.
	Copy bool
	// Confirm is called before the node is changed, and its error ends the restore. It may be nil.
	Confirm func() error
}

// Run writes the keys, the settings, a new certificate and the state of a backup, starts the node, waits until it is
// ready, and has the machine's agent join. It continues an interrupted run, and fails if the node has any other state.
// It sets saved.Changes.Unwritten.
//
// While it uses the data directory, the whole process acts as that directory's owner. It is root again afterwards.
func (r Restorer) Run(ctx context.Context, saved *Contents) error {
	data := target{dir: r.Founder.Dir, saved: saved, copy: r.Copy}
	control, err := r.connect(ctx, data)
	if err != nil {
		return err
	}
	if control.About.Awaits == nil && data.resumes() {
		r.Founder.Say("the control node already runs with the state of an interrupted restore, which is now completed")
	} else if err := r.begin(ctx, control, data); err != nil {
		return err
	}
	r.Founder.Say("waiting until the control node is ready")
	if err := awaitRestored(ctx, r.Founder.Dir); err != nil {
		return err
	}
	if err := r.Founder.JoinAgent(ctx); err != nil {
		return err
	}
	// The node may have found the old cluster only after it had become ready.
	if err := awaitRestored(ctx, r.Founder.Dir); err != nil {
		return err
	}
	data.noteUnwritten()
	return data.finish()
}

// connect finds the control node. It starts a stopped service, unless that would bring an old member back to life.
func (r Restorer) connect(ctx context.Context, data target) (enroll.Daemon, error) {
	if _, err := enroll.Connect(ctx, data.dir); enroll.NotRunning(err) && r.Founder.Managed(ctx) {
		if err := data.check(); err != nil {
			return enroll.Daemon{}, err
		}
		r.Founder.Say("starting ecs-control")
		if err := r.Founder.Service(ctx, "start"); err != nil {
			return enroll.Daemon{}, err
		}
	}
	return r.Founder.Control(ctx)
}

// begin writes everything that the node needs, and starts it.
func (r Restorer) begin(ctx context.Context, control enroll.Daemon, data target) (err error) {
	if err := r.check(ctx, control, data); err != nil {
		return err
	}
	if r.Confirm != nil {
		if err := r.Confirm(); err != nil {
			return err
		}
	}
	if has := control.About.Has; has != nil {
		if err := r.dropCertificate(ctx, has.Files.Cert, data); err != nil {
			return err
		}
	}
	// The node may have joined a cluster while the operator was asked.
	if control, err = r.Founder.Control(ctx); err != nil {
		return err
	}
	if control.About.Awaits == nil {
		return data.occupied()
	}
	if err := control.CheckFirst(); err != nil {
		return err
	}
	if err := r.write(ctx, control.About, data); err != nil {
		return err
	}
	if err := control.Start(ctx); err != nil {
		return fmt.Errorf("%w. A restored node also ends if the old cluster still runs", err)
	}
	return nil
}

// check returns an error if the node cannot be used. It changes nothing.
func (r Restorer) check(ctx context.Context, control enroll.Daemon, data target) error {
	about := control.About
	switch {
	case about.Controls > 0:
		return data.occupied()
	case about.Raft == "":
		return enroll.ErrOlderDaemon
	case about.Has != nil && r.Copy:
		return usage.Errorf("this control node has a certificate of the cluster %s: restore a copy on a machine that belongs to no cluster", about.Cluster)
	}
	if err := control.CheckFirst(); err != nil {
		return err
	}
	files := control.Files().Files
	if present, err := os.ReadFile(files.CA); err == nil && !r.Copy && !bytes.Equal(bytes.TrimSpace(present), bytes.TrimSpace(data.saved.ca.CertPEM())) {
		return usage.Errorf("%s is the CA of another cluster than the backup's: use another machine, or move that cluster's certificates and keys away and restart the daemons", files.CA)
	}
	switch {
	case about.Has == nil:
		return data.check()
	case !r.Founder.Managed(ctx):
		return usage.Errorf("the control node runs with an earlier certificate: move %s away, restart the node with --await-join, and run this command again", files.Cert)
	}
	return nil
}

// dropCertificate makes a node that has lost its data wait for a new certificate. The old one may have expired or been revoked.
func (r Restorer) dropCertificate(ctx context.Context, cert string, data target) error {
	r.Founder.Say("restarting the control node, which has a certificate but no cluster")
	if err := r.Founder.Service(ctx, "stop"); err != nil {
		return fmt.Errorf("stop the control node: %w", err)
	}
	err := data.check()
	if err == nil {
		err = os.Remove(cert)
	}
	return errors.Join(err, r.Founder.Service(ctx, "start"))
}
