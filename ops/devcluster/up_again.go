package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"go.yaml.in/yaml/v3"

	"ecs/internal/pki/clusterfiles"
)

// flagHTTPPort is the only one of Options.Flags whose value can change when a cluster starts again.
const flagHTTPPort = "http-port"

// upAgain starts those processes of an existing cluster that are not running, as after a reboot. If that fails, it
// stops them again, and keeps the data.
func upAgain(ctx context.Context, o Options) (*Status, error) {
	lock, err := lockDir(o.Dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	c, err := open(o.Dir)
	if err != nil {
		return nil, err
	}
	all := c.processes(c.Nodes...)
	running, err := all.running()
	if err != nil {
		return nil, err
	}
	stopped := all.only(func(p process) bool { return running[p.name] == 0 })
	if len(stopped) == 0 {
		return nil, fmt.Errorf("the cluster in %s is already running (%d of %[2]d processes): "+
			"see `ecsctl dev status --dir %[3]s`, remove it with `ecsctl dev down --dir %[3]s`, "+
			"or choose another directory with --dir", c.dir, len(all), shellescape.Quote(c.dir))
	}
	if err := c.checkCanStart(o); err != nil {
		return nil, fmt.Errorf("the cluster in %s cannot start again: %w, "+
			"or remove the cluster with `ecsctl dev down --dir %s`", c.dir, err, shellescape.Quote(c.dir))
	}
	if err := c.pingEngines(ctx); err != nil {
		return nil, err
	}
	if err := c.replaceUsedPorts(o, running); err != nil {
		return nil, err
	}
	if err := c.addLocalImages(); err != nil {
		return nil, err
	}
	o.warnOfVariables()
	o.say("Starting the stopped processes of the cluster in %s again, with their data.", c.dir)
	err = c.start(ctx, o, stopped)
	if err == nil {
		return c.status(ctx)
	}
	o.say("Stopping them again. The data is kept.")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), downTimeout)
	defer cancel()
	return nil, errors.Join(err, stopped.stop(ctx, termTimeout))
}

// checkCanStart returns an error, which ends with a remedy, if the cluster cannot run as the caller expects.
func (c *cluster) checkCanStart(o Options) error {
	for _, n := range c.Nodes {
		var settings struct{ CA string }
		text, err := os.ReadFile(c.path(n.Name, configFile))
		if err == nil {
			err = yaml.Unmarshal(text, &settings)
		}
		if err != nil {
			return fmt.Errorf("%w; restore the settings of %s", err, n.Name)
		}
		// The path of the object store is also in the replicated state, so rewriting the settings would not be enough.
		if settings.CA != c.path(clusterfiles.CACert) {
			return fmt.Errorf("its settings refer to %s; move the directory back", settings.CA)
		}
	}
	if root := os.Geteuid() == 0; root != c.Fenced {
		return errors.New("it belongs to another user; run this command as the user who created it")
	}
	differing := slices.DeleteFunc(slices.Clone(o.Given), func(name string) bool {
		created, known := c.Flags[name]
		return name == flagHTTPPort || known && created == o.Flags[name]
	})
	if len(differing) > 0 {
		return fmt.Errorf("it keeps the settings with which it was created; leave out --%s",
			strings.Join(differing, " and --"))
	}
	return nil
}

// pingEngines checks the engines that the agents use now.
func (c *cluster) pingEngines(ctx context.Context) error {
	for _, n := range c.Nodes {
		if n.Role != roleAgent {
			continue
		}
		if err := pingEngine(ctx, c.engineOf(n)); err != nil {
			return err
		}
	}
	return nil
}
