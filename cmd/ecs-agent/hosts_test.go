package main

import (
	"flag"
	"fmt"
	"strings"
	"testing"
)

func TestSettingsForTheNetworksOfTasks(t *testing.T) {
	for given, want := range map[string]string{
		"":                       "<nil> allow=none deny= ",
		"--egress-deny 12.0.0.1": "<nil> allow=none deny=12.0.0.1/32 ",
		"--egress-allow none":    "<nil> allow=none ",

		"--hosts-private 10.1.2.3/16,10.9.9.9": "<nil> allow=none deny= hosts=10.1.0.0/16,10.9.9.9/32",
		"--hosts-dns fd00::1,10.0.0.3:5353":    "[[fd00::1]:53 10.0.0.3:5353]",
		"--hosts-private fd00::/8":             `hosts_private "fd00::/8": want an IPv4`,
		"--egress-deny db.example":             `egress_deny "db.example": want an IPv4`,
		"--egress-allow none,10.0.0.1":         "only the word none",
		"--egress-allow 169.254.77.77":         "tasks never reach",
		"--hosts-dns dns.example":              `--hosts-dns "dns.example": want an address`,

		"--egress-allow 10.0.0.0/8 --egress-deny 10.0.0.0/8": "both name 10.0.0.0/8",
	} {
		o, flags := new(options), flag.NewFlagSet("", flag.ContinueOnError)
		o.define(flags)
		if err := flags.Parse(strings.Fields(given)); err != nil {
			t.Fatal(err)
		}
		err := o.checkNetwork()
		if got := fmt.Sprint(err, o.reach, o.nameServers); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", given, got, want)
		}
	}
}
