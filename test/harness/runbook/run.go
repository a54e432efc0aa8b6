package runbook

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// Shell runs a script as root on a machine, or where people use the cluster if host is empty,
// and returns what it printed on both streams.
type Shell func(ctx context.Context, host, script string) (printed string, err error)

// Runner runs the sections of pages that belong to a place.
type Runner struct {
	t        testing.TB
	place    Place
	sections []*Section
	shell    Shell
	// Names are the words on the pages that stand for others here.
	Names   Names
	exports map[string]string // by host: what `export` has set there
	ran     map[*Section]bool
}

// NewRunner reads the pages. When the test ends, each section that belongs to the place must
// have been run.
func NewRunner(t testing.TB, place Place, shell Shell, pages ...string) *Runner {
	t.Helper()
	sections, err := Pages(pages...)
	if err != nil {
		t.Fatal(err)
	}
	r := &Runner{t: t, place: place, sections: sections, shell: shell, Names: Names{}, exports: map[string]string{}, ran: map[*Section]bool{}}
	t.Cleanup(func() {
		for _, s := range sections {
			if len(s.Commands) > 0 && s.Place() == place && !r.ran[s] && !t.Failed() {
				t.Errorf("%s: no test has run the commands of %q: add it to this one, or say on the page why not", s.Page, s.Title)
			}
		}
	})
	return r
}

const (
	// settles is how long a cluster may take until it is as the page says.
	settles   = time.Minute
	lookAgain = 200 * time.Millisecond
)

// looks matches commands that change nothing. They are repeated until they print what the page
// says, as an operator does who waits for something.
var looks = regexp.MustCompile(`^(?:ecsctl (?:doctor|ps|logs|cluster upgrade status|\S+ (?:ls|status|show|tokens|revoked))\b|curl |ls |systemctl is-active )`)

// waits matches the line in which ecsctl says why work has not begun yet. Only a busy machine prints it.
var waits = regexp.MustCompile(`(?m)^ecsctl: (?:task|batch) \w+ waits: .*\n`)

// Run runs the commands of a section. The test ends at the first one that prints something else
// than the page says, so that the last lines of the nodes' logs are about that command.
func (r *Runner) Run(page, title string) {
	r.t.Helper()
	r.RunOn(nil, page, title)
}

// RunOn is Run on other machines than the page has.
func (r *Runner) RunOn(others map[string]string, page, title string) {
	r.t.Helper()
	at := slices.IndexFunc(r.sections, func(s *Section) bool { return s.Page == page && s.Title == title })
	if at < 0 || len(r.sections[at].Commands) == 0 {
		r.t.Fatalf("%s has no section %q with commands", page, title)
	}
	s := r.sections[at]
	r.ran[s] = true
	began := time.Now()
	for _, c := range s.Commands {
		c.Host = cmp.Or(others[c.Host], c.Host)
		if err := r.command(c); err != nil {
			r.t.Fatalf("%s:%d: %s\n%v", c.Page, c.Line, c.Text, err)
		}
	}
	r.t.Logf("%s, %s: %d commands in %s", page, title, len(s.Commands), time.Since(began).Round(100*time.Millisecond))
}

func (r *Runner) command(c Command) error {
	script := r.Names.In(c.Text)
	if strings.HasPrefix(script, "export ") {
		r.exports[c.Host] += script + "\n"
		return nil
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), settles)
	defer cancel()
	var wrong error
	for {
		printed, err := r.shell(ctx, c.Host, r.exports[c.Host]+script)
		if wrong != nil && ctx.Err() != nil {
			return wrong // it was cut off, so what it printed before says more
		}
		wrong = Match(c.Prints, waits.ReplaceAllString(printed, ""), r.Names)
		if err != nil && wrong == nil && !slices.ContainsFunc(c.Prints, func(line string) bool { return strings.HasPrefix(line, "ecsctl: ") }) {
			wrong = fmt.Errorf("it fails: %w", err)
		}
		if wrong == nil || !looks.MatchString(c.Text) {
			return wrong
		}
		select {
		case <-time.After(lookAgain):
		case <-ctx.Done():
			return wrong
		}
	}
}
