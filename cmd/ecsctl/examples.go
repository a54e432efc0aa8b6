package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples are the commands' examples, one a line. A command with an example of its own is not
// here.
var examples = map[string]string{
	"ecsctl":              "ecsctl dev up\necsctl run alpine:3 echo hello\necsctl ps",
	"ecsctl attach":       "ecsctl attach 01j8zk5m7q",
	"ecsctl tasks":        "ecsctl tasks ls --state running",
	"ecsctl tasks ls":     "ecsctl tasks ls --state running --label job=nightly\necsctl tasks ls --all --json",
	"ecsctl tasks show":   "ecsctl tasks show 01j8zk5m7q",
	"ecsctl tasks logs":   "ecsctl tasks logs --follow 01j8zk5m7q",
	"ecsctl tasks cancel": "ecsctl tasks cancel 01j8zk5m7q",
	"ecsctl stop":         "ecsctl stop 01j8zk5m7q\necsctl stop --label job=nightly",
	"ecsctl ps":           "ecsctl ps --all\necsctl ps --quiet --filter label=job=nightly\necsctl ps --format 'table {{.ID}}\\t{{.Name}}\\t{{.Status}}'",
	"ecsctl inspect":      "ecsctl inspect 01j8zk5m7q\necsctl inspect --format '{{.ExitCode}}' 01j8zk5m7q",
	"ecsctl wait":         "ecsctl wait 01j8zk5m7q\necsctl wait --label job=nightly",
	"ecsctl logs":         "ecsctl logs 01j8zk5m7q\necsctl logs --cid 25447a56b550560e7367a86459625e03",

	"ecsctl nodes":         "ecsctl nodes ls",
	"ecsctl nodes ls":      "ecsctl nodes ls --json",
	"ecsctl nodes show":    "ecsctl nodes show agent-1",
	"ecsctl nodes drain":   "ecsctl nodes drain agent-1 agent-2",
	"ecsctl nodes undrain": "ecsctl nodes undrain agent-1",
	"ecsctl images":        "ecsctl images ls",
	"ecsctl images ls":     "ecsctl images ls --node agent-1",
	"ecsctl images warm":   "ecsctl images warm alpine:3 --count 4",

	"ecsctl cluster":                   "ecsctl cluster status",
	"ecsctl cluster status":            "ecsctl cluster status",
	"ecsctl cluster init":              "ecsctl cluster init production",
	"ecsctl cluster snapshot":          "ecsctl cluster snapshot state.snapshot",
	"ecsctl cluster restore":           "ecsctl cluster restore state.snapshot",
	"ecsctl cluster recover":           "ecsctl cluster recover",
	"ecsctl cluster rotate-gossip-key": "ecsctl cluster rotate-gossip-key",
	"ecsctl cluster upgrade":           "ecsctl cluster upgrade status",
	"ecsctl cluster upgrade status":    "ecsctl cluster upgrade status",
	"ecsctl cluster upgrade finalize":  "ecsctl cluster upgrade finalize",
	"ecsctl cluster backup key":        "ecsctl cluster backup key backup.key",
	"ecsctl cluster backup open":       "ecsctl cluster backup open /var/backups/ecs",
	"ecsctl cluster backup test":       "ecsctl cluster backup test /var/backups/ecs",

	"ecsctl keys":        "ecsctl keys ls",
	"ecsctl keys create": "ecsctl keys create --name ci --quota 1000\necsctl keys create --team crawlers --max-running 20 --networks none",
	"ecsctl keys ls":     "ecsctl keys ls",
	"ecsctl keys show":   "ecsctl keys show crawler\necsctl keys show team:ci",
	"ecsctl keys revoke": "ecsctl keys revoke 8c29be1cc67ddcb952afbba1146f68e3",
	"ecsctl creds":       "ecsctl creds 2",
	"ecsctl join":        "ecsctl join 10.0.0.1",
	"ecsctl leave":       "ecsctl leave",

	"ecsctl ca":          "ecsctl ca token --role agent",
	"ecsctl ca init":     "ecsctl ca init production",
	"ecsctl ca issue":    "ecsctl ca issue node-1",
	"ecsctl ca token":    "ecsctl ca token --role agent --uses 10",
	"ecsctl ca tokens":   "ecsctl ca tokens",
	"ecsctl ca withdraw": "ecsctl ca withdraw f675b1a2c0d3",
	"ecsctl ca request":  "ecsctl ca request node-1 --role agent",
	"ecsctl ca revoke":   "ecsctl ca revoke --node agent-1",
	"ecsctl ca revoked":  "ecsctl ca revoked",

	"ecsctl dev":        "ecsctl dev up",
	"ecsctl dev up":     "ecsctl dev up --controls 1 --agents 1",
	"ecsctl dev down":   "ecsctl dev down",
	"ecsctl dev status": "ecsctl dev status",
	"ecsctl dev add":    "ecsctl dev add --agents 1",
	"ecsctl dev remove": "ecsctl dev remove a3",

	"ecsctl dep":         "ecsctl dep inspect cluster.yaml",
	"ecsctl dep create":  "ecsctl dep create cluster.yaml",
	"ecsctl dep inspect": "ecsctl dep inspect cluster.yaml",
	"ecsctl dep scale":   "ecsctl dep scale cluster.yaml --agents 2..10",
	"ecsctl dep upgrade": "ecsctl dep upgrade cluster.yaml",
	"ecsctl dep remove":  "ecsctl dep remove cluster.yaml",

	"ecsctl kill":              "ecsctl kill 01j8zk5m7q",
	"ecsctl dep join":          "ecsctl dep join",
	"ecsctl dep scaler":        "ecsctl dep scaler",
	"ecsctl statuspage":        "ecsctl statuspage setup statuspage.yaml",
	"ecsctl statuspage setup":  "ecsctl statuspage setup statuspage.yaml",
	"ecsctl statuspage run":    "ecsctl statuspage run statuspage.yaml",
	"ecsctl statuspage remove": "ecsctl statuspage remove statuspage.yaml",

	"ecsctl sla":     "ecsctl sla --from 2026-01-01",
	"ecsctl doctor":  "ecsctl doctor",
	"ecsctl load":    "ecsctl load",
	"ecsctl verify":  "ecsctl verify",
	"ecsctl version": "ecsctl version",
}

// addExamples adds them to a command and the ones below it.
func addExamples(c *cobra.Command) {
	if text := examples[c.CommandPath()]; c.Example == "" && text != "" {
		c.Example = "  " + strings.ReplaceAll(text, "\n", "\n  ")
	}
	for _, sub := range c.Commands() {
		addExamples(sub)
	}
}
