// Command test-gce is `make test-gce`: it takes a small cluster through its life in a project of Google Cloud, removes
// it, and writes a report. It reads the variables of make from its environment.
package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"ecs/test/system/gce/life"
)

const usage = `Usage: make test-gce PROJECT=ID [VARIABLE=VALUE...]

  REGION=europe-west1   where the cluster runs; by default the region of SUBNETWORK
  SUBNETWORK=projects/HOST/regions/REGION/subnetworks/NAME
                        an existing subnet, instead of a new network
  INTERNAL=yes          a private address, which this computer must reach
  ALLOW_FROM=CIDR,...   who may reach the address, which must include this computer
  NAT=yes               machines without external addresses
  DATABASE=IP:PORT      a server in the network that tasks must reach
  CLOSED=IP:PORT        a server in the network that tasks must not reach
  IMAGE=busybox         where the machines get busybox
  STEPS='gvisor ...'    only these steps after create and grow
  TIMEOUT=3h            when to give up and remove the cluster
  REPORTS=bin/test-gce  where the run keeps its files
  YES=1                 do not ask for consent`

func main() {
	options, steps, err := readVariables(os.Getenv)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v\n\n%s\n", err, usage)
		os.Exit(2)
	}
	in := bufio.NewReader(os.Stdin)
	options.In = in
	fmt.Println(options.Announcement())
	if err := askConsent(os.Getenv("YES"), in, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	ctx, stop := life.Interruptible()
	defer stop()
	if err := life.Run(ctx, options, steps); err != nil {
		fmt.Fprintln(os.Stderr, "\nThe test has failed:", err)
		os.Exit(1)
	}
}

// readVariables returns the options and the steps, or all that is wrong with the variables.
func readVariables(get func(string) string) (life.Options, []life.Step, error) {
	var errs []error
	flag := func(name string) bool {
		yes, err := parseYes(name, get(name))
		errs = append(errs, err)
		return yes
	}
	server := func(name string) netip.AddrPort {
		address, err := netip.ParseAddrPort(get(name))
		if get(name) != "" && (err != nil || !address.Addr().Is4()) {
			errs = append(errs, fmt.Errorf("%s=%q: want an IPv4 address and a port, such as 10.20.0.5:5432", name, get(name)))
		}
		return address
	}
	words := func(name string) []string { return strings.Fields(strings.ReplaceAll(get(name), ",", " ")) }

	_, region, _ := strings.Cut(get("SUBNETWORK"), "/regions/")
	region, _, _ = strings.Cut(region, "/")
	timeout, err := time.ParseDuration(cmp.Or(get("TIMEOUT"), "3h"))
	if err != nil {
		errs = append(errs, fmt.Errorf("TIMEOUT=%q: want a duration such as 3h", get("TIMEOUT")))
	}
	options := life.Options{
		Root: ".", Dir: cmp.Or(get("REPORTS"), "bin/test-gce"), Out: os.Stdout, Timeout: timeout,
		Image:   cmp.Or(get("IMAGE"), "busybox"),
		Project: get("PROJECT"), Region: cmp.Or(get("REGION"), region, "europe-west1"), Subnetwork: get("SUBNETWORK"),
		Internal: flag("INTERNAL"), NAT: flag("NAT"), AllowFrom: words("ALLOW_FROM"),
		Database: server("DATABASE"), Closed: server("CLOSED"),
	}
	steps := life.Steps()
	if chosen := words("STEPS"); len(chosen) > 0 {
		steps, err = life.Choose(steps, chosen...)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return options, nil, err
	}
	return options, steps, options.Check()
}

func parseYes(name, value string) (bool, error) {
	switch strings.ToLower(value) {
	case "1", "yes", "true":
		return true, nil
	case "", "0", "no", "false":
		return false, nil
	}
	return false, fmt.Errorf("%s=%q: want yes or no", name, value)
}

// askConsent returns nil if the variable YES or the person agrees.
func askConsent(variable string, in *bufio.Reader, out io.Writer) error {
	if yes, err := parseYes("YES", variable); yes || err != nil {
		return err
	}
	fmt.Fprint(out, "Type yes to continue: ")
	answer, _ := in.ReadString('\n') // No answer is no consent.
	if strings.TrimSpace(answer) != "yes" {
		return errors.New("nothing was created, because you did not type yes (in a script, set YES=1)")
	}
	return nil
}
