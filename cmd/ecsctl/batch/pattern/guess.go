package pattern

import (
	"slices"
	"strings"
	"unicode"

	"ecs/internal/lazy"
)

var (
	// foreign matches what comes before the braces of curl's %{http_code}, Ruby's #{x}, git's @{u} and ^{tree}, and \p{L}.
	foreign = lazy.Regexp(`([%#@^]|\\p)$`)
	// likeCode matches what stands in the braces of JSON, awk, jq, Jinja and shells, but in no heading of a column.
	likeCode = lazy.Regexp(`["\x60;=\\\n]|\+\+|\$\w|\.\.|(^|[\s:(])(\.[A-Za-z_\[]|')|^[^:]*,|,.*:|^%.*%$`)
	// likeAnExpression matches what may be a heading, but is more likely code if it stands in a script.
	likeAnExpression = lazy.Regexp(`[:!|<>*+]|\w[(\[]`)
	// modifier matches what other languages put after a name to format its value.
	modifier = lazy.Regexp(`\s*[:!|\[].*`)
	// formatted matches a name with a conversion or a format of Python, or with a format of a date.
	formatted = lazy.Regexp(`^([^:!]+)(![rsa]|(![rsa])?:(%.+|(.?[<>^=])?[+-]?#?\d*[,_]?(\.\d+)?[bdeEfFgGnosxX%]?))$`)
	// likeAnObject matches the inside of an object of JavaScript or jq.
	likeAnObject = lazy.Regexp(`^ .* $|: `)
)

// seemsAColumn reports whether a name in braces, which follow the text before, was probably meant as a column.
func seemsAColumn(name, before string, columns []string) bool {
	isAName := !foreign().MatchString(before) && LikeAName(name)
	return !likeAwk().MatchString(name) && (isAName || resembles(name, columns, 80) || hasFormat(name, columns))
}

// hasFormat reports whether a name is a column with a format, as in {id:03d}.
func hasFormat(name string, columns []string) bool {
	parts := formatted().FindStringSubmatch(name)
	return parts != nil && isColumn(parts[1], columns)
}

func isColumn(name string, columns []string) bool {
	return slices.ContainsFunc(columns, func(column string) bool { return strings.EqualFold(column, name) })
}

// Stray returns the first braces in a word that are text, but may have been meant as a column or an escape, or else "".
// They may also be code that works, so the user can insist on them. The arguments are those of ForCells.
func Stray(word string, known, columns []string) string {
	isScript := strings.ContainsAny(braces().ReplaceAllString(word, ""), `"'(;`)
	for _, at := range braces().FindAllStringIndex(word, -1) {
		found, before := word[at[0]:at[1]], word[:at[0]]
		name, stray := strings.Trim(found, "{}"), false
		switch bare := modifier().ReplaceAllString(name, ""); {
		case found[0] == '$' || slices.Contains(known, name) || likeAwk().MatchString(name):
		case found[1] == '{':
			stray = !seemsAColumn(name, "", columns) && (resembles(name, columns, 50) || found != word && likeParallel().MatchString("{"+name+"}"))
		case likeCode().MatchString(name) || !strings.ContainsFunc(name, unicode.IsLetter):
		case isScript && likeAnObject().MatchString(name) && !resembles(strings.TrimSpace(name), columns, 50):
		case resembles(name, columns, 50) || isColumn(bare, columns):
			stray = true
		default:
			stray = !foreign().MatchString(before) && !(isScript && likeAnExpression().MatchString(name))
		}
		if stray {
			return found
		}
	}
	return ""
}

// resembles reports whether a name and a column have all but two of their characters in common, and at least a percentage of them.
func resembles(name string, columns []string, percent int) bool {
	a := []rune(name)
	// A script such as jq's {id:.id} or awk's {sum++} has the names of columns on purpose.
	return len(a) > 1 && !strings.ContainsAny(name, `$"':;,=+`) && slices.ContainsFunc(columns, func(column string) bool {
		b := []rune(column)
		return differBy(a, b, min(2, (len(a)+len(b))*(100-percent)/100))
	})
}

// differBy reports whether a and b become equal if at most the given number of characters are removed from them.
func differBy(a, b []rune, most int) bool {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if len(a) == 0 || len(b) == 0 {
		return len(a)+len(b) <= most
	}
	return most > 0 && (differBy(a[1:], b, most-1) || differBy(a, b[1:], most-1))
}
