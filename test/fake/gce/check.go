package gce

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"sync"
)

// checkParameters returns what is wrong with the query of a request, or "".
func (d *document) checkParameters(m *method, query url.Values) string {
	for name, values := range query {
		p := m.Parameters[name]
		if p == nil || p.Location != "query" {
			p = d.Parameters[name]
		}
		if p == nil {
			return fmt.Sprintf("Invalid JSON payload received. Unknown name %q: Cannot bind query parameter. Field '%s' could not be found in request message.", name, name)
		}
		if len(values) > 1 && !p.Repeated {
			return fmt.Sprintf("The parameter %q was given %d times.", name, len(values))
		}
		for _, value := range values {
			if fault := p.checkText(value); fault != "" {
				return fmt.Sprintf("Invalid value at '%s': %s", name, fault)
			}
		}
	}
	for name, p := range m.Parameters {
		if p.Location == "query" && p.Required && query.Get(name) == "" {
			return fmt.Sprintf("Required parameter: %s", name)
		}
	}
	return ""
}

// checkText checks a parameter, which is always text.
func (s *schema) checkText(value string) string {
	switch s.Type {
	case "boolean":
		if value != "true" && value != "false" {
			return fmt.Sprintf("%q is not a boolean", value)
		}
		return ""
	case "integer":
		if _, err := strconv.ParseInt(value, 10, 64); err != nil {
			return fmt.Sprintf("%q is not an integer", value)
		}
		return ""
	}
	return s.checkString(value)
}

// checkBody returns what is wrong with a value of the request's body, or "". The path is
// that of the value, such as "resource.disks[0]".
func (d *document) checkBody(s *schema, m *method, path string, value any) string {
	if value == nil {
		// Null removes a field in a patch.
		return ""
	}
	if s.Ref != "" {
		s = d.Schemas[s.Ref]
	}
	switch s.Type {
	case "object":
		return d.checkObject(s, m, path, value)
	case "array":
		list, is := value.([]any)
		if !is {
			return fmt.Sprintf("Invalid value at '%s': want a list, not %s", path, shown(value))
		}
		for i, item := range list {
			// The pattern of a list is that of its elements: see Tags.items.
			if text, is := item.(string); is && s.Pattern != "" && !pattern(s.Pattern).MatchString(text) {
				return fmt.Sprintf("Invalid value at '%s[%d]': '%s'. Must be a match of regex '%s'", path, i, text, s.Pattern)
			}
			if fault := d.checkBody(s.Items, m, fmt.Sprintf("%s[%d]", path, i), item); fault != "" {
				return fault
			}
		}
		return ""
	case "string":
		text, is := value.(string)
		if !is {
			return fmt.Sprintf("Invalid value at '%s' (TYPE_STRING), %s", path, shown(value))
		}
		if fault := s.checkString(text); fault != "" {
			return fmt.Sprintf("Invalid value at '%s': %s", path, fault)
		}
		return ""
	case "boolean":
		if _, is := value.(bool); !is {
			return fmt.Sprintf("Invalid value at '%s' (TYPE_BOOL), %s", path, shown(value))
		}
		return ""
	case "integer", "number":
		number, is := value.(json.Number)
		if !is {
			return fmt.Sprintf("Invalid value at '%s' (TYPE_%s), %s", path, s.Format, shown(value))
		}
		if _, err := strconv.ParseInt(number.String(), 10, 32); err != nil && s.Format == "int32" {
			return fmt.Sprintf("Invalid value at '%s' (TYPE_INT32), %s", path, number)
		}
	}
	return ""
}

func (d *document) checkObject(s *schema, m *method, path string, value any) string {
	object, is := value.(map[string]any)
	if !is {
		return fmt.Sprintf("Invalid value at '%s': want an object, not %s", path, shown(value))
	}
	for name, inner := range object {
		property := s.Properties[name]
		if property == nil {
			property = s.Additional
		}
		if property == nil {
			return fmt.Sprintf("Invalid JSON payload received. Unknown name %q at '%s': Cannot find field.", name, path)
		}
		if fault := d.checkBody(property, m, path+"."+name, inner); fault != "" {
			return fault
		}
	}
	for name, property := range s.Properties {
		if _, has := object[name]; !has && slices.Contains(property.Annotations.Required, m.ID) {
			return fmt.Sprintf("Required field '%s.%s' not specified", path, name)
		}
	}
	return ""
}

// checkString checks a text for its enumeration and format.
func (s *schema) checkString(text string) string {
	if len(s.Enum) > 0 && !slices.Contains(s.Enum, text) {
		return fmt.Sprintf("%q is none of %v", text, s.Enum)
	}
	if s.Format == "int64" || s.Format == "uint64" {
		if _, is := new(big.Int).SetString(text, 10); !is {
			return fmt.Sprintf("%q is not a whole number", text)
		}
	}
	if s.Pattern != "" && !pattern(s.Pattern).MatchString(text) {
		return fmt.Sprintf("'%s'. Must be a match of regex '%s'", text, s.Pattern)
	}
	return ""
}

var patterns sync.Map // of *regexp.Regexp by the text in the discovery document

// pattern returns the expression that a whole value must match.
func pattern(text string) *regexp.Regexp {
	if found, has := patterns.Load(text); has {
		return found.(*regexp.Regexp)
	}
	compiled := regexp.MustCompile("^(?:" + text + ")$")
	patterns.Store(text, compiled)
	return compiled
}

func shown(value any) string {
	text, _ := json.Marshal(value)
	if len(text) > 100 {
		text = append(text[:100:100], "..."...)
	}
	return string(text)
}
