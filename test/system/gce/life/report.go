package life

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"ecs/internal/atomicfile"
)

const invitation = "You can send this report to the maintainers of ECS, whether the test has passed or not.\n" +
	"It has no keys, secrets or tokens, but it names your project, accounts, addresses and local paths."

// secretForms match secrets that the run cannot know, because a machine's log or an error of Google may have them.
var secretForms = regexp.MustCompile(strings.Join([]string{
	`(?s:-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|\z))`,
	`AGE-SECRET-KEY-\S+`,
	`\b(Bearer|Basic) [\w.~+/=-]{16,}`,
	`\bya29\.[\w.-]+`,             // Google's access tokens
	`\b1//[\w-]{20,}`,             // and its refresh tokens
	`\beyJ[\w-]+\.[\w-]+\.[\w-]*`, // JSON Web Tokens, such as the identity of an instance
	`[0-9a-f]{32,}`,               // the keys and secrets of ECS, and their hashes
}, "|"))

// report shows what a run does, and keeps it in a file that has no secrets. It is an io.Writer that never fails,
// because the removal must go on when nobody reads the output any more.
type report struct {
	path   string
	out    io.Writer
	began  time.Time
	closed func() // is called when out fails

	mu      sync.Mutex
	notes   []string
	results []*result
	ending  string
	output  strings.Builder
	quiet   bool // the output goes only into the file
	secrets map[string]bool
}

// result is a row of the table of steps.
type result struct {
	step    Step
	outcome string
	began   time.Time
	took    time.Duration
	err     error
}

func newReport(path string, out io.Writer) *report {
	return &report{path: path, out: out, began: time.Now(), closed: func() {}, secrets: map[string]bool{}}
}

// Write implements io.Writer.
func (r *report) Write(text []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.output.Write(text)
	if r.quiet {
		return len(text), nil
	}
	if _, err := r.out.Write(text); err != nil {
		r.closed()
	}
	return len(text), nil
}

func (r *report) change(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

// quietly keeps long output out of the terminal.
func (r *report) quietly(do func()) {
	r.change(func() { r.quiet = true })
	defer r.change(func() { r.quiet = false })
	do()
}

// say prints a line with the time since the beginning.
func (r *report) say(format string, args ...any) {
	fmt.Fprintf(r, "%5.0f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// note adds a line to the head of the report.
func (r *report) note(format string, args ...any) {
	r.change(func() { r.notes = append(r.notes, fmt.Sprintf(format, args...)) })
}

func (r *report) setEnding(text string) { r.change(func() { r.ending = text }) }

// hide keeps secrets out of the file, even where they were printed earlier.
func (r *report) hide(secrets ...string) {
	r.change(func() {
		for _, secret := range secrets {
			r.secrets[secret] = true
		}
	})
}

// hideFiles hides the keys in those of the files that exist.
func (r *report) hideFiles(paths ...string) {
	const shortestKey = 16 // Shorter words are those of comments.
	for _, path := range paths {
		text, _ := os.ReadFile(path)
		for word := range strings.FieldsSeq(strings.ReplaceAll(string(text), ":", " ")) {
			if len(word) >= shortestKey {
				r.hide(word)
			}
		}
	}
}

// plan adds steps to the table.
func (r *report) plan(steps ...Step) {
	r.change(func() {
		for _, step := range steps {
			row := &result{step: step, outcome: "not reached"}
			if step.Omitted != "" {
				row.outcome = "left out"
			}
			r.results = append(r.results, row)
		}
	})
}

func (r *report) begin(step Step) {
	fmt.Fprintf(r, "\n=== %s: %s\n", step.Name, step.Title)
	r.update(step, func(row *result) {
		row.outcome = "running"
		row.began = time.Now()
	})
}

func (r *report) end(step Step, err error) {
	outcome := "passed"
	if errors.Is(err, errInterrupted) {
		outcome = "INTERRUPTED"
	} else if err != nil {
		outcome = "FAILED"
	}
	if err != nil {
		r.say("%v", err)
	}
	r.update(step, func(row *result) {
		row.outcome = outcome
		row.took = time.Since(row.began)
		row.err = err
	})
}

// update changes the row of a step, and saves the report, so that a run that is killed leaves one too.
func (r *report) update(step Step, do func(*result)) {
	r.change(func() {
		for _, row := range r.results {
			if row.step.Name == step.Name {
				do(row)
			}
		}
	})
	if err := r.save(); err != nil {
		r.say("The report cannot be written: %v", err)
	}
}

// summary returns the table of steps, their errors, and how the run has ended.
func (r *report) summary() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var table, failures strings.Builder
	for _, row := range r.results {
		title := row.step.Title
		if row.step.Omitted != "" {
			title += " (" + row.step.Omitted + ")"
		}
		fmt.Fprintf(&table, "%-12s%5.0f s  %-9s%s\n", row.outcome, row.took.Seconds(), row.step.Name, title)
		if row.err != nil {
			fmt.Fprintf(&failures, "\n%s: %v\n", row.step.Name, row.err)
		}
	}
	return table.String() + failures.String() + "\n" + cmp.Or(r.ending, "The run has not ended, and has created nothing.")
}

func (r *report) save() error {
	summary := r.summary()
	r.mu.Lock()
	text := fmt.Sprintf("The life of an ECS cluster on Google Compute Engine\n\n%s\n\n%s\n\n%s\n\nThe output:\n%s",
		invitation, summary, strings.Join(r.notes, "\n"), r.output.String())
	for secret := range r.secrets {
		text = strings.ReplaceAll(text, secret, "[hidden]")
	}
	r.mu.Unlock()
	return atomicfile.WriteSync(r.path, []byte(secretForms.ReplaceAllString(text, "[hidden]")), 0o600)
}
