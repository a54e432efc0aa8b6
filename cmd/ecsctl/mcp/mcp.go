// Package mcp implements `ecsctl mcp`, which serves sandboxes to an AI assistant over the Model
// Context Protocol.
//
// The assistant is not trusted. It reaches only the sandboxes that it has opened, never a local
// file, and only flags set what its containers may use.
package mcp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/internal/text"
	"ecs/internal/version"
	"ecs/proto/api"
)

// policy is what the user allows the assistant.
type policy struct {
	images  []string // empty: any
	network bool
	hosts   []string      // all that the network reaches; empty: the internet
	most    int           // containers at once
	idle    time.Duration // after which an unused sandbox is paused or ends
	gpus    int64         // the most that the assistant may ask for in one container
	secrets givenSecrets
	task    api.TaskRequest

	saveEvery time.Duration
	mustSave  bool // the user has asked for saves, so a cluster that cannot make them is an error

	answerWithin time.Duration // many hosts give up on a call after 60 s
}

const defaultMemory = "512MiB"

func defaultPolicy() policy {
	return policy{most: 8, idle: 30 * time.Minute, answerWithin: 50 * time.Second, saveEvery: task.DefaultSaveEvery,
		task: api.TaskRequest{Labels: map[string]string{"opened-by": "mcp"}}}
}

// Command is `ecsctl mcp`.
func Command(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "mcp", Short: "Serve sandboxes to an AI assistant over the Model Context Protocol", Args: cli.NoArgs,
		Long: "Serve sandboxes to an AI assistant over the Model Context Protocol.\n\n" +
			"The assistant starts this command, and talks to it on standard input and output. It can run\n" +
			"commands and Python code, use files and get links to web servers in containers that it opens\n" +
			"itself. It reaches no other task and no file of this machine. The containers have no network\n" +
			"without --allow-host or --network egress, and end with this command. They get a stored secret\n" +
			"only if you name it with --secret. The assistant can read it, unless it was stored with --host.",
		Example: "  ecsctl mcp\n  ecsctl mcp --image python:3.13 --memory 2GiB --allow-host packages.example.com,files.example.org"}
	p := defaultPolicy()
	flags := c.Flags()
	flags.StringArrayVar(&p.images, "image", nil, "allow only this `IMAGE`; repeat it for several, of which the first is the default (default: any image)")
	network := flags.String("network", "", "`NETWORK` that the assistant may ask for: none (default) or egress")
	hosts := flags.StringArray("allow-host", nil, "let the assistant ask for a network that reaches only `HOST`, as for run; repeat it, or use commas")
	secrets := flags.StringArray("secret", nil, "give each container the stored secret `NAME`, or VARIABLE=NAME, as for run; one with hosts goes only to containers with a network")
	flags.StringArrayVar(&p.task.Datasets, "dataset", nil,
		"mount a read-only data set of the nodes in each container, `NAME:PATH`, as for run")
	flags.Int64Var(&p.gpus, "gpus", 0, "let the assistant ask for up to `N` whole GPUs for each container")
	flags.StringVar(&p.task.Isolation, "isolation", "", "`KIND` of container: default, or gvisor for one with a kernel of its own")
	flags.BoolVar(&p.task.AllowSetuid, "allow-setuid", false, "let sudo and other setuid programs work in images whose user is not root")
	memory := flags.String("memory", defaultMemory, "memory `SIZE` of each container")
	cpus := flags.String("cpus", "", "`N` CPUs for each container, reservation and limit (default: reservation 0.01, limit 1)")
	flags.IntVar(&p.most, "max-sandboxes", p.most, "at most `N` containers at once")
	flags.Var(cli.Duration(&p.idle), "idle-timeout", "pause a sandbox that is not used for this `DURATION`, or end it if the cluster cannot save it")
	flags.Var(cli.Duration(&p.answerWithin), "answer-within", "respond to each call within this `DURATION`, before the assistant gives up; a longer command continues")
	flags.Var(cli.Duration(&p.saveEvery), "save-every", "save the changed files of each sandbox every `DURATION`, which needs an object store; 0: never")
	c.PreRunE = func(*cobra.Command, []string) error {
		p.mustSave = flags.Changed("save-every")
		return cmp.Or(p.allowNetwork(*network, *hosts), p.complete(*memory, *cpus), p.checkDatasets(), p.checkGPUs())
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		if err := p.giveSecrets(ctx, client, *secrets); err != nil {
			return err
		}
		cli.HoldSIGPIPE() // the sandboxes must be closed even if the assistant has gone
		boxes := newSandboxes(client, p)
		serving, stop := context.WithCancel(ctx)
		commands := &commands{boxes: boxes, serving: serving}
		server := newServer(ctx, tools{boxes, commands, e.Target.Remedy})
		err := server.Run(ctx, &sdk.IOTransport{Reader: io.NopCloser(e.Stdin), Writer: neverClosed{text.ASCIIJSON(e.Stdout)}})
		stop()
		commands.running.Wait()
		if ctx.Err() != nil || errors.Is(err, io.EOF) {
			err = nil
		}
		notes, errClose := boxes.closeAll(ctx)
		for _, note := range notes {
			e.Say("%s", note)
		}
		return errors.Join(err, errClose)
	})
}

// complete checks the flags, and adds those that need parsing.
func (p *policy) complete(memory, cpus string) error {
	switch {
	case p.task.Isolation != "" && p.task.Isolation != "default" && p.task.Isolation != "gvisor":
		return cli.Usagef("--isolation must be default or gvisor")
	case p.most < 1:
		return cli.Usagef("--max-sandboxes must be at least 1")
	case p.idle < time.Second:
		return cli.Usagef("--idle-timeout must be at least 1s")
	case p.saveEvery != 0 && p.saveEvery < task.MinSaveEvery:
		return cli.Usagef("--save-every must be at least %s, or 0 for no saves", task.MinSaveEvery)
	case p.answerWithin < time.Second:
		return cli.Usagef("--answer-within must be at least 1s")
	}
	bytes, err := api.ParseSize(memory)
	if err != nil {
		return cli.Usagef("--memory: %w", err)
	}
	p.task.Resources.Memory = api.Size(bytes)
	if cpus != "" {
		share, err := api.ParseCPU(cpus)
		if err != nil {
			return cli.Usagef("--cpus: %w", err)
		}
		p.task.Resources.CPU, p.task.Resources.CPULimit = api.CPU(share), api.CPU(share)
	}
	return nil
}

// newServer returns a server whose calls end with running. The SDK would wait for them.
func newServer(running context.Context, t tools) *sdk.Server {
	server := sdk.NewServer(&sdk.Implementation{Name: "ecs", Title: "ECS sandboxes", Version: version.String()},
		&sdk.ServerOptions{Instructions: t.boxes.policy.instructions()})
	server.AddReceivingMiddleware(func(next sdk.MethodHandler) sdk.MethodHandler {
		return func(ctx context.Context, method string, request sdk.Request) (sdk.Result, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(running, cancel)()
			return next(ctx, method, request)
		}
	})
	t.addTo(server)
	return server
}

// neverClosed leaves the standard output open when the session ends.
type neverClosed struct{ io.Writer }

// Close does nothing.
func (neverClosed) Close() error { return nil }
