//go:build full

// Package apidocs tests the API reference at /docs: it runs its examples on a real cluster, and
// uses the page in a browser.
package apidocs

import (
	"context"
	"encoding/json"
	"fmt"
	"go/format"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// example is a program as the page prints it, with the answer below it.
type example struct {
	call           string // such as "GET /v2/tasks/{id}"
	language, code string
	first          bool // of the programs that share the answer
	status         int
	answer         string
}

// TestExamplesRunAsPrinted runs every program on the page. It must make the call that it stands
// under, with success. The first program of each example must also get the printed answer; the
// clients may choose other parameters.
func TestExamplesRunAsPrinted(t *testing.T) {
	stage := newStage(t)
	_, _, page := stage.Get(0, "/docs")
	examples := examplesOn(t, string(page))
	goExamples, schemas := compileGo(t, examples), newSchemas(t)
	bytecode := "PYTHONPYCACHEPREFIX=" + t.TempDir() // so that Python compiles the client only once
	for i, e := range examples {
		t.Run(strings.ReplaceAll(e.call, "/", "-")+"/"+e.language, func(t *testing.T) {
			command := map[string][]string{
				"curl":   {"sh", "-ec", e.code},
				"Python": {"python3", "-c", e.code},
				"Go":     {goExamples, strconv.Itoa(i)},
			}[e.language]
			proxy := newRecorder(t, stage.Cluster, e.call)
			run(t, command, slices.Concat(stage.Env(), stage.variables(t, e), []string{"ECS_ENDPOINT=" + proxy.URL + "," + proxy.URL, "SSL_CERT_FILE=" + stage.CACert, bytecode}))
			status, body := proxy.lastAnswer()
			if status == 0 || status >= 300 || e.first && status != e.status {
				t.Fatalf("got status %d (0: no such call), want %d: %s\n%s", status, e.status, body, e.code)
			}
			if !e.first {
				return
			}
			if err := schemas.checkAnswer(e, body); err != nil {
				t.Errorf("the printed answer is wrong: %v\nthe real one: %.3000s", err, body)
			}
		})
	}
}

func examplesOn(t *testing.T, page string) []example {
	t.Helper()
	var all, unanswered []example
	call := "POST /v2/tasks" // of the quick start
	tags := regexp.MustCompile(`<[^>]*>`)
	parts := regexp.MustCompile(`(?s) data-call="(.*?)"|<pre(?: data-language="(\w+)"| data-status="(\d+))?[^>]*>(.*?)</pre>`)
	for _, m := range parts.FindAllStringSubmatch(page, -1) {
		text := html.UnescapeString(tags.ReplaceAllString(m[4], ""))
		switch {
		case m[1] != "":
			call = m[1]
		case m[2] != "":
			unanswered = append(unanswered, example{call: call, language: m[2], code: text, first: len(unanswered) == 0})
		case m[3] != "":
			for _, e := range unanswered {
				e.status, _ = strconv.Atoi(m[3])
				e.answer = text
				all = append(all, e)
			}
			unanswered = nil
		default:
			t.Errorf("the page has a block of code that no test runs:\n%s", text)
		}
	}
	if printed := strings.Count(page, "data-language="); len(all) != printed || printed < 150 {
		t.Fatalf("found %d of %d examples, want all, and at least 150", len(all), printed)
	}
	return all
}

// compileGo returns a program that runs the Go example with the index in its argument. Linking
// each one by itself would take a minute, so they become packages; nothing else in them changes.
func compileGo(t *testing.T, examples []example) string {
	t.Helper()
	dir, overlay := t.TempDir(), make(map[string]string)
	write := func(text string) string {
		file := filepath.Join(dir, strconv.Itoa(len(overlay)))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	var imports, cases string
	for i, e := range examples {
		if e.language != "Go" {
			continue
		}
		if formatted, err := format.Source([]byte(e.code)); string(formatted) != e.code+"\n" {
			t.Errorf("gofmt would change the example of %s (%v):\n%s", e.call, err, e.code)
		}
		name := fmt.Sprint("e", i)
		overlay["printed/"+name+"/main.go"] = write(strings.Replace(e.code, "package main", "package "+name, 1) + "\nfunc Main() { main() }\n")
		imports += fmt.Sprintf("import \"ecs/test/system/apidocs/printed/%s\"\n", name)
		cases += fmt.Sprintf("case \"%d\": %s.Main()\n", i, name)
	}
	overlay["printed/main.go"] = write("package main\nimport \"os\"\n" + imports + "func main() { switch os.Args[1] {\n" + cases + "} }\n")
	replace, err := json.Marshal(map[string]any{"Replace": overlay})
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "examples")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-overlay", write(string(replace)), "-o", program, "./printed")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the Go examples: %v\n%s", err, out)
	}
	return program
}

// run runs a command in an empty directory, where Python finds the client of this repository.
func run(t *testing.T, command, env []string) {
	t.Helper()
	client, err := filepath.Abs("../../../proto/python")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = t.TempDir(), append(env, "PYTHONPATH="+client, "PYTHONDONTWRITEBYTECODE="), 10*time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
}
