package batch

import (
	"context"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/resultcsv"
	"ecs/proto/api"
)

// fetchRendered is fetch, but also returns what is printed for the item. The first row of a table brings the header
// with it, so that a command that continues with --skip knows whether that was printed.
func (s *session) fetchRendered(ctx context.Context, b *api.Batch, r *api.BatchResult, isFirst bool) (*item, printout, error) {
	it, err := s.fetch(ctx, b, r)
	if err != nil {
		return nil, printout{}, err
	}
	if !s.how.csv {
		return it, it.render(s.how), nil
	}
	if s.table == nil {
		s.table = resultcsv.New(b, r, s.how.table)
	}
	row, missing := s.table.Row(r, it.stdout, it.stderr)
	it.unfit, it.missing = len(missing) > 0 && len(it.missing) == 0, append(it.missing, missing...)
	if isFirst {
		row = append(s.table.Header(), row...)
	}
	return it, printout{stdout: row}, nil
}

// onlyForRow removes the streams from a task that neither its row nor the report of failures needs.
func onlyForRow(task *api.Task, succeeded bool) {
	if task.Stdout != nil && task.Stdout.Bytes > resultcsv.MaxStdout {
		task.Stdout = nil
	}
	if succeeded || isLarge(task.Stderr) {
		task.Stderr = nil
	}
}

// finishTable prints the warnings about a table, and its header if it has no rows.
func (s *session) finishTable(ctx context.Context, b *api.Batch) error {
	if s.table == nil && s.how.skip == 0 {
		var sample *api.BatchResult
		if len(b.Columns) == 0 && b.Counts.Items > 0 { // only the results that --failed has left out know the columns
			page, err := s.client.BatchResults(ctx, b.ID, api.ResultOptions{MaxInline: new(api.Size)})
			if err != nil {
				return err
			}
			if len(page.Results) > 0 {
				sample = &page.Results[0]
			}
		}
		s.table = resultcsv.New(b, sample, s.how.table)
		if err := s.screen.printStdout(s.table.Header()); err != nil {
			return err
		}
	}
	s.warnOfTable()
	return nil
}

// checkFields fails for a misspelt name in --fields, which only the results can show.
func (s *session) checkFields() error {
	if s.table == nil {
		return nil
	}
	return s.table.CheckFields()
}

// warnOfTable prints the warnings about the rows so far.
func (s *session) warnOfTable() {
	if s.table != nil {
		for _, warning := range s.table.Warnings() {
			s.screen.say("warning: %s", cli.Printable(warning))
		}
	}
}
