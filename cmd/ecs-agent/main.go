// Command ecs-agent is the agent of ECS: it runs tasks on this machine.
package main

import (
	"os"
	"os/signal"
	"syscall"

	"ecs/internal/daemon"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // it is ignored under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	os.Exit(program().Main(os.Args[1:], os.Stdout, os.Stderr, signals))
}

func program() daemon.Program {
	o := new(options)
	return daemon.Program{Name: "ecs-agent", Summary: "agent of ECS: runs tasks on this machine",
		Define: o.define, Foreign: controlSettings, ClusterFile: o.ClusterFile, Check: o.check, Await: o.await, Run: o.run, Restart: o.restart,
		Warnings: func() []string { return o.Trust.Warnings(o.Name) }}
}
