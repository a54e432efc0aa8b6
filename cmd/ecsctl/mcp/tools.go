package mcp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"ecs/proto/api"
)

// Limits that keep a container from filling the assistant's context.
const (
	mostOutput  = 16 << 10 // bytes of each stream of a command
	mostRead    = 48 << 10 // bytes of a file
	mostEntries = 500
	mostName    = 256 // bytes of a file's name, or of the target of a link
)

const (
	defaultTimeout = time.Minute
	mostTimeout    = time.Hour
)

// tools are what the assistant can call.
type tools struct {
	boxes   *sandboxes
	explain func(error) string // with the remedy
}

func (t tools) addTo(s *sdk.Server) {
	yes, no, network := true, false, t.boxes.policy.network
	reads := &sdk.ToolAnnotations{ReadOnlyHint: true, OpenWorldHint: &no}
	overwrites := &sdk.ToolAnnotations{DestructiveHint: &yes, IdempotentHint: true, OpenWorldHint: &no}
	add(s, t, t.run, &sdk.Tool{Name: "run_command", Annotations: &sdk.ToolAnnotations{OpenWorldHint: &network},
		Description: fmt.Sprintf("Run a shell command in a Linux container, and return its exit code and the last %d KiB of stdout and stderr. "+
			"With sandbox, it runs in that open sandbox. Without it, it runs in a fresh container that is removed afterwards. "+
			"Each command gets a new shell. To leave a server running in a sandbox, use: COMMAND >/tmp/log 2>&1 &", mostOutput>>10)})
	add(s, t, t.open, &sdk.Tool{Name: "open_sandbox", Annotations: &sdk.ToolAnnotations{DestructiveHint: &no, OpenWorldHint: &network},
		Description: "Open a container that keeps its files and processes between calls, and return its id. " + t.boxes.policy.instructions()})
	add(s, t, t.close, &sdk.Tool{Name: "close_sandbox", Annotations: overwrites,
		Description: "End a sandbox, with all its processes and files."})
	add(s, t, t.read, &sdk.Tool{Name: "read_file", Annotations: reads,
		Description: fmt.Sprintf("Read up to %d KiB of a file in a sandbox. If there is more, call it again with next_offset as the offset.", mostRead>>10)})
	add(s, t, t.write, &sdk.Tool{Name: "write_file", Annotations: overwrites,
		Description: "Create or overwrite a file in a sandbox, and create the directories above it."})
	add(s, t, t.list, &sdk.Tool{Name: "list_directory", Annotations: reads,
		Description: fmt.Sprintf("List up to %d entries of a directory in a sandbox.", mostEntries)})
}

// add adds a tool. The SDK derives its schemas from In and Out, and shows its error to the assistant.
func add[In, Out any](s *sdk.Server, t tools, call func(context.Context, In) (Out, error), tool *sdk.Tool) {
	sdk.AddTool(s, tool, func(ctx context.Context, _ *sdk.CallToolRequest, in In) (*sdk.CallToolResult, Out, error) {
		out, err := call(ctx, in)
		if err != nil {
			err = errors.New(t.explain(err))
		}
		return nil, out, err
	})
}

type container struct {
	Image   string `json:"image,omitempty" jsonschema:"the Docker image of a new container"`
	Network bool   `json:"network,omitempty" jsonschema:"whether a new container can reach the internet; the user must have allowed that"`
}

type sandboxID struct {
	Sandbox string `json:"sandbox" jsonschema:"the id from open_sandbox"`
}

func (t tools) open(ctx context.Context, in container) (sandboxID, error) {
	box, err := t.boxes.open(ctx, in.Image, in.Network, 0)
	if err != nil {
		return sandboxID{}, err
	}
	return sandboxID{box.ID()}, nil
}

func (t tools) close(ctx context.Context, in sandboxID) (sandboxID, error) {
	return in, t.boxes.close(ctx, in.Sandbox)
}

type runInput struct {
	Command string `json:"command" jsonschema:"the command, for /bin/sh -c"`
	Sandbox string `json:"sandbox,omitempty" jsonschema:"the id from open_sandbox; leave it out for a fresh container"`
	container
	Workdir string `json:"workdir,omitempty" jsonschema:"the working directory, which must exist"`
	Stdin   string `json:"stdin,omitempty" jsonschema:"the standard input"`
	Timeout int    `json:"timeout_seconds,omitempty" jsonschema:"when the command is killed; 60 by default, and at most 3600"`
}

type runOutput struct {
	ExitCode      int    `json:"exit_code"`
	TimedOut      bool   `json:"timed_out,omitempty"`
	Stdout        string `json:"stdout"`
	Stderr        string `json:"stderr"`
	StdoutOmitted int64  `json:"stdout_omitted_bytes,omitempty" jsonschema:"how much is missing at the beginning of stdout"`
	StderrOmitted int64  `json:"stderr_omitted_bytes,omitempty" jsonschema:"how much is missing at the beginning of stderr"`
}

func (t tools) run(ctx context.Context, in runInput) (out runOutput, err error) {
	switch {
	case in.Timeout < 0 || in.Timeout > int(mostTimeout.Seconds()):
		return out, fmt.Errorf("timeout_seconds must be between 1 and %.0f; run a longer command in the background of a sandbox", mostTimeout.Seconds())
	case in.Sandbox != "" && in.container != container{}:
		return out, errors.New("image and network are fixed when a sandbox is opened; leave them out, or open another sandbox")
	}
	timeout := cmp.Or(time.Duration(in.Timeout)*time.Second, defaultTimeout)
	if in.Sandbox == "" {
		box, err := t.boxes.open(ctx, in.Image, in.Network, timeout)
		if err != nil {
			return out, err
		}
		in.Sandbox = box.ID()
		defer t.boxes.close(ctx, box.ID()) // if that fails, the end of the server or its deadline ends it
	}
	r := api.ExecRequest{Name: rand.Text(), Command: []string{"/bin/sh", "-c", in.Command}, Workdir: in.Workdir, Timeout: api.Duration(timeout)}
	if in.Stdin != "" {
		r.Stdin = &api.Content{Data: in.Stdin}
	}
	err = t.boxes.use(ctx, in.Sandbox, timeout, func(box *api.Sandbox) (err error) {
		out, err = execute(ctx, box, r)
		return err
	})
	return out, err
}

// execute runs a command, and kills it if the call is cancelled.
func execute(ctx context.Context, box *api.Sandbox, r api.ExecRequest) (out runOutput, err error) {
	e, err := box.Run(ctx, r)
	if err != nil {
		if ctx.Err() != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			_ = box.Signal(ctx, r.Name, "KILL") // otherwise its timeout ends it
		}
		return out, err
	}
	if e.ExitCode != nil {
		out.ExitCode = *e.ExitCode
	}
	out.TimedOut = e.TimedOut
	if out.Stdout, out.StdoutOmitted, err = tail(e.Stdout); err == nil {
		out.Stderr, out.StderrOmitted, err = tail(e.Stderr)
	}
	return out, err
}

// tail returns the end of a stream as text, and how many bytes come before it.
func tail(o api.ExecOutput) (text string, omitted int64, err error) {
	data, err := o.Content()
	data = data[max(0, len(data)-mostOutput):]
	return strings.ToValidUTF8(string(data), "\uFFFD"), max(0, o.Bytes-int64(len(data))), err
}

type place struct {
	sandboxID
	Path string `json:"path" jsonschema:"a path in the sandbox: absolute, or relative to its working directory"`
}

type readInput struct {
	place
	Offset int64 `json:"offset,omitempty" jsonschema:"how many bytes to skip"`
}

type readOutput struct {
	Content    string `json:"content"`
	Encoding   string `json:"encoding" jsonschema:"utf-8, or base64 if the content is not text"`
	NextOffset int64  `json:"next_offset,omitempty" jsonschema:"where to continue; it is absent at the end of the file"`
}

func (t tools) read(ctx context.Context, in readInput) (out readOutput, err error) {
	if in.Offset < 0 {
		return out, errors.New("offset must not be negative")
	}
	err = t.boxes.use(ctx, in.Sandbox, 0, func(box *api.Sandbox) error {
		file, err := box.ReadFile(ctx, in.Path)
		if err != nil {
			return err
		}
		defer file.Close()
		out, err = page(file, in.Offset)
		return err
	})
	return out, err
}

// page returns the part of a file that begins at an offset. A part of a text ends with a whole character.
func page(file io.Reader, offset int64) (out readOutput, err error) {
	if _, err := io.CopyN(io.Discard, file, offset); err != nil && err != io.EOF {
		return out, err
	}
	data, err := io.ReadAll(io.LimitReader(file, mostRead+1))
	if err != nil {
		return out, err
	}
	if len(data) > mostRead {
		end := mostRead
		for end > mostRead-utf8.UTFMax && !utf8.RuneStart(data[end]) {
			end--
		}
		data, out.NextOffset = data[:end], offset+int64(end)
	}
	content := api.NewContent(data)
	out.Content, out.Encoding = content.Data, content.Encoding
	return out, nil
}

type writeInput struct {
	place
	Content  string `json:"content"`
	Encoding string `json:"encoding,omitempty" jsonschema:"utf-8 (the default) or base64"`
}

type writeOutput struct {
	Bytes int `json:"bytes"`
}

func (t tools) write(ctx context.Context, in writeInput) (out writeOutput, err error) {
	data := []byte(in.Content)
	switch in.Encoding {
	case "", api.EncodingUTF8:
	case api.EncodingBase64:
		if data, err = base64.StdEncoding.DecodeString(in.Content); err != nil {
			return out, fmt.Errorf("content is not base64: %w", err)
		}
	default:
		return out, errors.New("encoding must be utf-8 or base64")
	}
	return writeOutput{len(data)}, t.boxes.use(ctx, in.Sandbox, 0, func(box *api.Sandbox) error { return box.WriteFile(ctx, in.Path, data) })
}

type entry struct {
	Name string `json:"name"`
	Type string `json:"type" jsonschema:"file, directory, symlink or other"`
	Size int64  `json:"size"`
	Link string `json:"link,omitempty" jsonschema:"the target of a symlink"`
}

type listOutput struct {
	Entries []entry `json:"entries"`
	Omitted int     `json:"omitted_entries,omitempty" jsonschema:"how many more there are; use find or ls to see them"`
}

func (t tools) list(ctx context.Context, in place) (listOutput, error) {
	out := listOutput{Entries: []entry{}}
	err := t.boxes.use(ctx, in.Sandbox, 0, func(box *api.Sandbox) error {
		all, err := box.ReadDir(ctx, in.Path)
		for _, e := range all[:min(len(all), mostEntries)] {
			out.Entries = append(out.Entries, entry{short(path.Base(e.Path)), e.Type, e.Size, short(e.Link)})
		}
		out.Omitted = len(all) - len(out.Entries)
		return err
	})
	return out, err
}

func short(name string) string {
	if len(name) <= mostName {
		return name
	}
	return strings.ToValidUTF8(name[:mostName], "") + "..."
}
