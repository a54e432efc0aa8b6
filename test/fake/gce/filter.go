package gce

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// filter says whether a resource is in the result of a list.
type filter func(body map[string]any) bool

// filterWord is a part of a filter: a bracket, an operator, a quoted text or a word.
var filterWord = regexp.MustCompile(`^\s*(\(|\)|!=|=|:|"[^"]*"|'[^']*'|[^\s()!=:"']+)`)

// parseFilter reads the `filter` parameter, which the discovery document describes at each
// list method: comparisons of a field and a value with =, != and : (has), or with eq and ne
// (regular expressions for the whole field). They are joined by AND, OR or nothing, which
// means AND, and can be in parentheses. OR binds closer than AND (https://google.aip.dev/160).
// Comparisons of numbers are not implemented.
func parseFilter(text string) (filter, error) {
	p := &filterParser{}
	for strings.TrimSpace(text) != "" {
		found := filterWord.FindStringSubmatch(text)
		if found == nil {
			return nil, fmt.Errorf("unexpected %q", text)
		}
		p.words = append(p.words, found[1])
		text = text[len(found[0]):]
	}
	if len(p.words) == 0 {
		return func(map[string]any) bool { return true }, nil
	}
	result, err := p.all(0)
	if err == nil && len(p.words) > 0 {
		err = fmt.Errorf("unexpected %q", p.words[0])
	}
	return result, err
}

type filterParser struct {
	words []string // not yet read
}

// take removes the next word if it is the given one.
func (p *filterParser) take(word string) bool {
	if len(p.words) > 0 && p.words[0] == word {
		p.words = p.words[1:]
		return true
	}
	return false
}

// maxDepth bounds the parentheses in parentheses.
const maxDepth = 20

// all reads terms joined by AND or nothing.
func (p *filterParser) all(depth int) (filter, error) {
	if depth > maxDepth {
		return nil, errors.New("too many parentheses")
	}
	result, err := p.any(depth)
	for err == nil && len(p.words) > 0 && p.words[0] != ")" {
		p.take("AND")
		left := result
		var right filter
		right, err = p.any(depth)
		result = func(body map[string]any) bool { return left(body) && right(body) }
	}
	return result, err
}

// any reads terms joined by OR.
func (p *filterParser) any(depth int) (filter, error) {
	result, err := p.term(depth)
	for err == nil && p.take("OR") {
		left := result
		var right filter
		right, err = p.term(depth)
		result = func(body map[string]any) bool { return left(body) || right(body) }
	}
	return result, err
}

// term reads a comparison, or a filter in parentheses.
func (p *filterParser) term(depth int) (filter, error) {
	if p.take("(") {
		inner, err := p.all(depth + 1)
		if err == nil && !p.take(")") {
			err = errors.New("a parenthesis is not closed")
		}
		return inner, err
	}
	if len(p.words) < 3 {
		return nil, fmt.Errorf("want a field, an operator and a value, not %q", p.words)
	}
	field, operator, value := p.words[0], p.words[1], p.words[2]
	p.words = p.words[3:]
	if value == "(" || value == ")" {
		return nil, fmt.Errorf("%s has no value", field)
	}
	return comparison(field, operator, strings.Trim(value, `"'`))
}

func comparison(field, operator, value string) (filter, error) {
	switch operator {
	case "=":
		return func(body map[string]any) bool { text, _ := fieldText(body, field); return text == value }, nil
	case "!=":
		return func(body map[string]any) bool { text, _ := fieldText(body, field); return text != value }, nil
	case ":":
		return func(body map[string]any) bool {
			text, has := fieldText(body, field)
			return has && (value == "*" || strings.Contains(text, value))
		}, nil
	case "eq", "ne":
		whole, err := regexp.Compile("^(?:" + value + ")$")
		if err != nil {
			return nil, err
		}
		return func(body map[string]any) bool {
			text, _ := fieldText(body, field)
			return whole.MatchString(text) == (operator == "eq")
		}, nil
	}
	return nil, fmt.Errorf("the operator %q is unknown", operator)
}

// fieldText returns a field as text. Its name has dots between the levels: labels.ecs-role.
func fieldText(body map[string]any, field string) (string, bool) {
	var value any = body
	for _, key := range strings.Split(field, ".") {
		object, _ := value.(map[string]any)
		value = object[key]
	}
	if value == nil {
		return "", false
	}
	return fmt.Sprint(value), true
}
