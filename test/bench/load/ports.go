package main

import (
	"bytes"
	"context"
	_ "embed" // for the sandbox's server
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"ecs/proto/api"
	"ecs/test/images"
)

//go:embed ports_server.py
var portServer string

const serverPort = 8000

// portResults is the result of the part ports.
type portResults struct {
	Runtime   string         `json:"runtime"`
	Calls     []portCalls    `json:"calls"`
	Downloads []portDownload `json:"downloads"`
}

// portCalls has the median times of three calls into one sandbox.
type portCalls struct {
	IPython bool    `json:"ipython"`
	Rounds  int     `json:"rounds"`
	Command float64 `json:"command_p50_ms"`
	Request float64 `json:"request_p50_ms"`
	Code    float64 `json:"run_code_p50_ms"`
}

// portDownload has the most resident memory of the processes that one download passes through.
type portDownload struct {
	MiB     int64   `json:"mib"`
	Seconds float64 `json:"seconds"`
	Control float64 `json:"control_peak_mib"`
	Agent   float64 `json:"agent_peak_mib"`
	Init    float64 `json:"init_peak_mib"` // ecs-init carries the connection inside the sandbox
}

// measurePorts measures the address of a port and the code interpreter. Each row has a new
// cluster, so that no peak of memory is that of an earlier row.
func measurePorts(ctx context.Context, o options, engine *client.Client) (*portResults, error) {
	if err := errors.Join(images.EnsureDebian(ctx, engine), images.EnsureScience(ctx, engine)); err != nil {
		return nil, err
	}
	found := &portResults{Calls: []portCalls{{}, {IPython: true}}, Downloads: []portDownload{{MiB: 100}, {MiB: 1024}}}
	with := func(image string, measure func(*webSandbox) error) error {
		return withCluster(ctx, engine, o.installation(), func(c *cluster) (err error) {
			if found.Runtime, err = c.runtime(ctx); err != nil {
				return err
			}
			transport := newTransport(c.Status)
			transport.DialContext = c.dialFirst
			s := &webSandbox{cluster: c, http: &http.Client{Transport: transport}}
			defer s.http.CloseIdleConnections()
			if err := s.open(ctx, image); err != nil {
				return err
			}
			return measure(s)
		})
	}
	for i, image := range []string{images.Debian, images.Science} {
		if err := with(image, func(s *webSandbox) error { return found.Calls[i].measure(ctx, o, s) }); err != nil {
			return nil, err
		}
	}
	for i := range found.Downloads {
		if err := with(images.Debian, func(s *webSandbox) error { return found.Downloads[i].measure(ctx, s) }); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (p *portCalls) measure(ctx context.Context, o options, s *webSandbox) error {
	if err := s.runCode(ctx, fmt.Sprintf("import sys; int(str('IPython' in sys.modules).lower() == '%t')", p.IPython)); err != nil {
		return fmt.Errorf("check whether the interpreter uses IPython: %w", err)
	}
	rows, err := oneAtATime(ctx, []way{
		{name: "command", do: func(ctx context.Context) error { return runHi(ctx, s.box) }},
		{name: "request", do: func(ctx context.Context) error { return s.download(ctx, 100) }},
		{name: "runCode", do: func(ctx context.Context) error { return s.runCode(ctx, "1") }},
	}, o.warmups, o.rounds)
	if err == nil {
		p.Rounds, p.Command, p.Request, p.Code = o.rounds, rows[0].P50, rows[1].P50, rows[2].P50
	}
	return err
}

func (d *portDownload) measure(ctx context.Context, s *webSandbox) error {
	start := time.Now()
	if err := s.download(ctx, d.MiB<<20); err != nil {
		return err
	}
	d.Seconds, d.Control, d.Agent = time.Since(start).Seconds(), s.peakMiB("control"), s.peakMiB("agent")
	peak, err := s.box.Run(ctx, api.ExecRequest{Command: []string{"grep", "VmHWM", "/proc/1/status"}})
	if err == nil {
		_, err = fmt.Sscanf(peak.Stdout.Data, "VmHWM: %f kB", &d.Init)
	}
	if err != nil {
		return fmt.Errorf("read the memory of ecs-init: %w", err)
	}
	d.Init /= 1024
	return nil
}

func (p *portResults) print(w *strings.Builder) {
	fmt.Fprintf(w, "the address of a port and the code interpreter (%s), beside a command in the same sandbox; each ratio should be at most 1\n\n", p.Runtime)
	t := newTable(w, "IPython", "rounds", "command p50 ms", "request p50 ms", "ratio", "runCode p50 ms", "ratio")
	for _, c := range p.Calls {
		t.row("%t\t%d\t%.1f\t%.1f\t%.2f\t%.1f\t%.2f", c.IPython, c.Rounds, c.Command, c.Request, c.Request/c.Command, c.Code, c.Code/c.Command)
	}
	t.end()
	t = newTable(w, "download", "MiB/s", "control node's peak MiB", "agent's", "ecs-init's")
	for _, d := range p.Downloads {
		t.row("%d MiB\t%.0f\t%.1f\t%.1f\t%.1f", d.MiB, float64(d.MiB)/d.Seconds, d.Control, d.Agent, d.Init)
	}
	t.end()
}

// dialFirst connects to the first control node, whatever the name. Not every resolver knows the names below localhost.
func (c *cluster) dialFirst(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(c.Endpoints[0], "https://"))
}

// webSandbox is a sandbox of E2B that runs portServer. All calls go to one control node. It ends with its cluster.
type webSandbox struct {
	*cluster
	http        *http.Client
	box         *api.Sandbox
	link, token string
}

func (s *webSandbox) open(ctx context.Context, image string) error {
	key := "e2b_" + hex.EncodeToString([]byte(s.Key+":"+s.Secret))
	answer, err := s.post(ctx, "/sandboxes", fmt.Sprintf(`{"templateID":%q,"timeout":3600,"allow_internet_access":false}`, image), http.Header{"X-Api-Key": {key}})
	if err != nil {
		return err
	}
	var made struct{ SandboxID, EnvdAccessToken string }
	if err := json.Unmarshal(answer, &made); err != nil {
		return err
	}
	calls, err := api.New(s.Endpoints[:1], s.Key, s.Secret, api.WithTransport(s.http.Transport))
	if err != nil {
		return err
	}
	s.box, s.token = calls.Sandbox(made.SandboxID), made.EnvdAccessToken
	if _, err := s.box.Run(ctx, api.ExecRequest{Command: []string{"python3", "-c", portServer, fmt.Sprint(serverPort)}}); err != nil {
		return err
	}
	link, err := s.box.Link(ctx, serverPort, time.Hour)
	if err == nil {
		s.link = link.URL
	}
	return err
}

// runCode makes the request of E2B's SDK, for code whose value is 1.
func (s *webSandbox) runCode(ctx context.Context, code string) error {
	answer, err := s.post(ctx, "/execute", fmt.Sprintf(`{"code":%q}`, code),
		http.Header{"E2b-Sandbox-Id": {s.box.ID()}, "E2b-Sandbox-Port": {"49999"}, "X-Access-Token": {s.token}})
	if err != nil {
		return err
	}
	for line := range bytes.Lines(answer) {
		var event struct{ Type, Text string }
		if json.Unmarshal(line, &event) == nil && event.Type == "result" && event.Text == "1" {
			return nil
		}
	}
	return fmt.Errorf("got %s, want the result 1", answer)
}

func (s *webSandbox) post(ctx context.Context, path, body string, header http.Header) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.Endpoints[0]+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = header
	r.Header.Set("Content-Type", "application/json")
	var answer bytes.Buffer
	_, err = s.send(r, &answer)
	return answer.Bytes(), err
}

func (s *webSandbox) download(ctx context.Context, size int64) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprint(s.link, size), nil)
	if err != nil {
		return err
	}
	got, err := s.send(r, io.Discard)
	if err == nil && got != size {
		err = fmt.Errorf("got %d bytes, want %d", got, size)
	}
	return err
}

// send copies the body of a successful answer, and returns its size.
func (s *webSandbox) send(r *http.Request, to io.Writer) (int64, error) {
	answer, err := s.http.Do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= http.StatusMultipleChoices {
		text, _ := io.ReadAll(answer.Body)
		return 0, fmt.Errorf("%s: %s", answer.Status, text)
	}
	return io.Copy(to, answer.Body)
}
