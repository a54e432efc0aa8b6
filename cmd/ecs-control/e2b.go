package main

import (
	"flag"
	"fmt"

	"ecs/control/api"
)

// e2bOptions are the settings for the sandboxes that E2B's clients create.
type e2bOptions struct{ e2b api.E2B }

func (o *e2bOptions) define(fs *flag.FlagSet) {
	d := api.DefaultE2B()
	fs.StringVar(&o.e2b.Image, "e2b-image", d.Image, "`IMAGE` of the template base, which E2B's clients use unless they name another")
	fs.StringVar(&o.e2b.Isolation, "e2b-isolation", d.Isolation, "`ISOLATION` of the sandboxes of E2B's clients: default, or gvisor for code that nobody trusts")
	fs.StringVar(&o.e2b.Memory, "e2b-memory", d.Memory, "`SIZE` of the memory of each sandbox of E2B's clients; less if the ceiling of its key is lower")
	fs.StringVar(&o.e2b.CPUs, "e2b-cpus", d.CPUs, "`N` processors that each sandbox of E2B's clients may use at most")
}

func (o *e2bOptions) checkE2B() error {
	if err := o.e2b.Check(); err != nil {
		return fmt.Errorf("--e2b-image, --e2b-isolation, --e2b-memory and --e2b-cpus do not describe a valid task: %w", err)
	}
	return nil
}
