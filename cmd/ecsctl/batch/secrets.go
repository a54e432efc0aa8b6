package batch

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/table"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/text"
)

// errNoHeader does not list the columns, because the line that was taken for the header may be a row with a secret.
var errNoHeader = errors.New("the table has none of the columns that you use: check their spelling, and add a header with the columns' names " +
	"if there is none, or use --header-line or --separator (the first line is not shown, because it may contain a secret)")

// divideSecrets returns those values of --secret-env that all items share. Its errors and warnings name only variables
// and columns, because all other text in the flag may be secret.
func (p *plan) divideSecrets(e *cli.Env, all []string) (shared []string, err error) {
	for _, variable := range all {
		name, value, _ := strings.Cut(variable, "=")
		if pattern.ForSecret(name, p.used).Varies() {
			return nil, errors.New("--secret-env: a cell can be the value of a variable, but not its name: write NAME={column}")
		}
		parsed := pattern.ForSecret(value, p.used)
		warning, err := p.checkSecret(value, parsed)
		if err != nil {
			return nil, fmt.Errorf("--secret-env %s: %w", name, err)
		}
		if warning != "" {
			e.Say("warning: --secret-env %s: %s", cli.Printable(name), cli.Printable(warning))
		}
		// The last value of a name wins, but the cluster would prefer an item's own.
		p.secrets = slices.DeleteFunc(p.secrets, func(earlier pattern.Pattern) bool { return strings.HasPrefix(earlier.Prefix(), name+"=") })
		if parsed.Varies() {
			p.secrets = append(p.secrets, pattern.ForSecret(variable, p.used))
		} else {
			shared = append(shared, variable)
		}
	}
	return shared, nil
}

// checkSecret looks for mistakes that would show a secret, or give the items a wrong one. Braces that name no column may be
// a part of the secret, so the user can insist on them unless the mistake is certain.
func (p *plan) checkSecret(value string, parsed pattern.Pattern) (warning string, err error) {
	const noColumn = "its braces name no column of a --table, so all items would get them as they are: check the spelling"
	doubt := ""
	const literal = "if the braces are a part of the secret, export the variable and give --secret-env only its name"
	if p.count() == 0 {
		return "", nil
	}
	for _, name := range pattern.Names(value) {
		whole := value == "{"+name+"}"
		known := slices.Contains(p.used, name)
		switch {
		case known && p.isShown(name) && parsed.IsValue():
			return "", fmt.Errorf("{%s} also stands in the command, --env, --file or --output, where it would be stored and shown as it is: "+
				"remove it there and let the program read the variable, or use --env if it is no secret", name)
		case known && p.isShown(name): // such as the user in postgres://{user}:{password}@host
			warning = fmt.Sprintf("{%s} is not kept secret, because it also stands in the command, --env, --file or --output", name)
		case known:
			if r, found := p.firstWhere(func(r record) bool { return r.row[slices.Index(p.used, name)] == "" }); found && warning == "" {
				warning = fmt.Sprintf("{%s} is empty in %s, which is an item like every row", name, r)
			}
		case !p.isTable && whole && name == "" && p.appends:
			doubt = "{} would stay as it is, and each line becomes an argument, which is not secret: use --table and {column}"
		case !whole || !pattern.LikeAName(name):
			if p.hasStrayBraces(value) {
				doubt = noColumn
			}
		case !p.isTable && strings.Contains(strings.ToLower(p.record(0).Line), strings.ToLower(name)):
			return "", errors.New("the input seems to be a table, whose whole lines would become arguments, which are not secret: read it with --table; " + literal)
		case p.isTable && text.Similar(name, p.columns) != "":
			return "", fmt.Errorf("there is no such column: did you mean {%s}? Or, %s", text.Similar(name, p.columns), literal)
		default:
			doubt = noColumn
		}
	}
	if p.isTable && p.stored != nil && pattern.Stray(value, p.used, p.columns) != "" {
		return "", errors.New("its braces name no column, so --csv would store and print the column that you meant: check the spelling, or, " + literal)
	}
	if doubt != "" {
		return warning, p.doubts.refuse(doubt)
	}
	return warning, nil
}

// hasStrayBraces reports whether a secret has braces that may be meant as a column. A mere word in braces does not
// count, because passwords have those.
func (in *input) hasStrayBraces(secret string) bool {
	name := strings.Trim(pattern.Stray(secret, in.used, in.columns), "{}")
	return in.isTable && name != "" && (!pattern.LikeAName(name) || text.Similar(name, in.columns) != "")
}

// isShown reports whether a column is also used outside of --secret-env, in whatever spelling.
func (in *input) isShown(name string) bool {
	return slices.ContainsFunc(in.used[:in.shown], func(other string) bool {
		return other == name || table.Match([]string{other}, name) != nil
	})
}

// secretsOf returns the NAME=value of the secret variables that an item has of its own.
func (p *plan) secretsOf(r record) []string {
	return fill(p.secrets, pattern.Values{Columns: p.used, Cells: r.row})
}
