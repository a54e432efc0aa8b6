package mcp

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"sync"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Limits that keep a container from filling the assistant's context.
const (
	mostOutput    = 16 << 10 // bytes of each stream of a command
	mostRead      = 48 << 10 // bytes of a file
	mostEntries   = 500
	mostName      = 256 // bytes of a file's name, of the target of a link, or of a command line
	mostHosts     = 50  // of the user's list, in a description
	mostProcesses = 100
	mostResults   = 16      // values that a piece of code shows
	mostTraceback = 8 << 10 // bytes
)

// tools are what the assistant can call.
type tools struct {
	boxes    *sandboxes
	commands *commands
	remedy   func(error) string // for the user
}

func (t tools) addTo(s *sdk.Server) {
	yes, no, network := true, false, t.boxes.policy.network
	reads := &sdk.ToolAnnotations{ReadOnlyHint: true, OpenWorldHint: &no}
	overwrites := &sdk.ToolAnnotations{DestructiveHint: &yes, IdempotentHint: true, OpenWorldHint: &no}
	add(s, t, t.run, &sdk.Tool{Name: "run_command", Annotations: &sdk.ToolAnnotations{OpenWorldHint: &network},
		Description: fmt.Sprintf("Run a shell command in a Linux container, and return its exit code and the last %d KiB of stdout and stderr. "+
			"If you pass sandbox, the command runs in that sandbox. Otherwise it runs in a fresh container that is removed afterwards. "+
			"A command that takes more than %.0f seconds continues, and you get its output so far and a command_id for wait_command. "+
			"%s Each command gets a new shell. To leave a server running in a sandbox, use: COMMAND >/tmp/log 2>&1 &",
			mostOutput>>10, t.boxes.policy.longestWait().Seconds(), t.boxes.policy.provisions())})
	add(s, t, t.wait, &sdk.Tool{Name: "wait_command", Annotations: reads,
		Description: "Wait for a command that was still running, and return its output since the last response. Call it again until the response has an exit_code."})
	add(s, t, t.stop, &sdk.Tool{Name: "stop_command", Annotations: overwrites,
		Description: "Kill a command that is still running together with its process group, and return the rest of its output."})
	addWithContent(s, t, t.runCode, &sdk.Tool{Name: "run_code", Annotations: &sdk.ToolAnnotations{OpenWorldHint: &network},
		Description: fmt.Sprintf("Run Python code as in a notebook, in a sandbox whose image has Python. Variables and imports last from call to call. "+
			"You get what it prints, the value of its last expression, its exception, and up to %d charts or pictures as images, such as those of matplotlib's plt.show(). "+
			"The code is interrupted after %.0f seconds, so use run_command for longer work. "+
			"Stdout, stderr and the results are each limited to %d KiB. You get only the last %d results, and %d KiB of a traceback. The middle of longer text is omitted, and so is HTML. "+
			"Images must be PNG or JPEG, with at most %d KiB together and %d pixels a side.",
			mostImages, t.boxes.policy.longestWait().Seconds(), mostOutput>>10, mostResults, mostTraceback>>10, mostImageBytes>>10, mostImageSide)})
	add(s, t, t.link, &sdk.Tool{Name: "get_url", Annotations: &sdk.ToolAnnotations{DestructiveHint: &no, OpenWorldHint: &yes},
		Description: fmt.Sprintf("Return a link with which the user opens a web server of a sandbox in a browser. Start the server first; the sandbox needs no network for this. "+
			"The link works for %s and for everyone who has it, so give it only to the user. Inside the sandbox, use localhost instead.", api.Duration(linkLifetime))})
	add(s, t, t.processes, &sdk.Tool{Name: "list_processes", Annotations: reads,
		Description: fmt.Sprintf("List up to %d processes of a sandbox, those with the most memory first. This works even if the sandbox has run out of memory or process ids.", mostProcesses)})
	add(s, t, t.kill, &sdk.Tool{Name: "kill_process", Annotations: overwrites,
		Description: "End a process, a process group or all processes of a sandbox. The sandbox keeps its files. This works even if the sandbox has run out of memory or process ids."})
	add(s, t, t.open, &sdk.Tool{Name: "open_sandbox", Annotations: &sdk.ToolAnnotations{DestructiveHint: &no, OpenWorldHint: &network},
		Description: "Open a container that keeps its files and processes between calls, and return its id. " + t.boxes.policy.instructions()})
	add(s, t, t.fork, &sdk.Tool{Name: "fork_sandbox", Annotations: &sdk.ToolAnnotations{DestructiveHint: &no, OpenWorldHint: &no},
		Description: "Open an independent copy of a sandbox with its present files, but without its processes, and return the id of the copy. The cluster needs an object store."})
	add(s, t, t.resume, &sdk.Tool{Name: "resume_sandbox", Annotations: &sdk.ToolAnnotations{DestructiveHint: &no, IdempotentHint: true, OpenWorldHint: &no},
		Description: "Continue a sandbox that another tool has reported as paused. The sandbox gets its saved files, but none of its earlier processes."})
	add(s, t, t.close, &sdk.Tool{Name: "close_sandbox", Annotations: overwrites,
		Description: "End a sandbox, with all its processes and files. One that is paused, or that the user has paused before, keeps its files for the user."})
	add(s, t, t.read, &sdk.Tool{Name: "read_file", Annotations: reads,
		Description: fmt.Sprintf("Read up to %d KiB of a file in a sandbox. If the file has more, call this tool again with next_offset as the offset.", mostRead>>10)})
	add(s, t, t.write, &sdk.Tool{Name: "write_file", Annotations: overwrites,
		Description: "Create or overwrite a file in a sandbox, and create the directories above it."})
	add(s, t, t.list, &sdk.Tool{Name: "list_directory", Annotations: reads,
		Description: fmt.Sprintf("List up to %d entries of a directory in a sandbox.", mostEntries)})
}

// add adds a tool. The SDK derives its schemas from In and Out, and shows its error to the assistant.
func add[In, Out any](s *sdk.Server, t tools, call func(context.Context, In) (Out, error), tool *sdk.Tool) {
	addWithContent(s, t, func(ctx context.Context, in In) (*sdk.CallToolResult, Out, error) {
		out, err := call(ctx, in)
		return nil, out, err
	}, tool)
}

// errNotText refuses arguments in which the SDK has replaced something with U+FFFD.
var errNotText = errors.New("an argument contains bytes that are not UTF-8, or half of a surrogate pair, so nothing was done")

// addWithContent is add for a tool that may make the content of its response itself.
func addWithContent[In, Out any](s *sdk.Server, t tools, call func(context.Context, In) (*sdk.CallToolResult, Out, error), tool *sdk.Tool) {
	sdk.AddTool(s, tool, func(ctx context.Context, request *sdk.CallToolRequest, in In) (*sdk.CallToolResult, Out, error) {
		arguments := jsontext.Value(request.Params.Arguments)
		if len(arguments) > 0 && !arguments.IsValid(jsontext.AllowDuplicateNames(true)) {
			var none Out
			return nil, none, errNotText
		}
		var progress sync.WaitGroup
		defer progress.Wait() // no notification may follow the response
		ctx, cancel := context.WithTimeout(ctx, t.boxes.policy.answerWithin)
		defer cancel()
		progress.Go(func() { reportProgress(ctx, request, t.boxes.policy.answerWithin/10) })
		result, out, err := call(ctx, in)
		if err != nil {
			return result, out, errors.New(t.explain(err))
		}
		if named, ok := any(in).(interface{ id() string }); ok {
			result, err = t.withWarning(named.id(), result, out)
		}
		return result, out, err
	})
}

// reportProgress tells a host that has asked for it how long a call has taken, until ctx ends.
func reportProgress(ctx context.Context, request *sdk.CallToolRequest, every time.Duration) {
	token, began := request.Params.GetProgressToken(), time.Now()
	for token != nil && wait.Sleep(ctx, every) == nil {
		took := time.Since(began).Seconds()
		_ = request.Session.NotifyProgress(ctx, &sdk.ProgressNotificationParams{ProgressToken: token, Progress: took, // the response matters, and this does not
			Message: fmt.Sprintf("%s has been waiting for %.0f s", request.Params.Name, took)})
	}
}

// explain returns the text of an error with its remedy.
func (t tools) explain(err error) string {
	switch {
	case errors.Is(err, &api.Problem{Code: api.CodeTooMany}):
		return err.Error() + "\n(" + endProcesses + ")"
	case errors.Is(err, &api.Problem{Code: api.CodePaused}):
		return err.Error() + "\n(resume_sandbox starts it from its saved files)"
	case errors.Is(err, &api.Problem{Code: api.CodeRestarted}):
		return err.Error() + "\n(the call may have had a part of its effect, so check that before you repeat it)"
	case cli.IsUnknownRoute(err):
		return "the cluster is too old for this tool, so do without it, or ask the user to have the cluster upgraded"
	case lacksHostLists(err):
		return "the cluster is too old for --allow-host, so work without a network, or ask the user to have the cluster upgraded"
	case errors.Is(err, context.DeadlineExceeded):
		return "the cluster has not responded in time, so the call may or may not have had its effect: " + err.Error() + t.remedy(err)
	}
	return err.Error() + t.remedy(err)
}

type container struct {
	Image   string `json:"image,omitempty" jsonschema:"the Docker image of a new container; one that the user has stored in the cluster is named ecs.internal/NAME:TAG"`
	Network bool   `json:"network,omitempty" jsonschema:"whether a new container can reach the internet, as far as the user has allowed that"`
	GPUs    int64  `json:"gpus,omitempty" jsonschema:"how many GPUs a new container has, if the user has allowed GPUs"`
}

type sandboxID struct {
	Sandbox string `json:"sandbox" jsonschema:"the id from open_sandbox"`
}

func (s sandboxID) id() string { return s.Sandbox }

type openOutput struct {
	sandboxID
	Note    string `json:"note,omitempty"`
	Warning string `json:"warning,omitempty"`
}

func (t tools) open(ctx context.Context, in container) (out openOutput, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.boxes.policy.longestWait())
	defer cancel()
	box, err := t.boxes.open(ctx, in, false)
	if err != nil {
		return out, err
	}
	out.Sandbox = box.ID()
	if box.warning != "" {
		out.Warning = box.warning + tellUser
	}
	switch err := box.prepare(ctx, 0); {
	case errors.Is(err, errStarting), errors.Is(err, context.DeadlineExceeded):
		out.Note = errStarting.Error() + "; use it anyway, because calls wait for it"
	case err != nil:
		_, errClose := t.boxes.close(ctx, box.ID())
		return out, errors.Join(err, errClose)
	}
	return out, nil
}

type closeOutput struct {
	sandboxID
	Note string `json:"note,omitempty"`
}

func (t tools) close(ctx context.Context, in sandboxID) (closeOutput, error) {
	note, err := t.boxes.close(ctx, in.Sandbox)
	return closeOutput{sandboxID: in, Note: note}, err
}
