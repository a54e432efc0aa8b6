package released

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// node is an object of an OpenAPI document.
type node map[string]any

func (n node) under(name string) node {
	switch v := n[name].(type) {
	case node:
		return v
	case map[string]any:
		return v
	}
	return nil
}

func (n node) list(name string) []any {
	switch v := n[name].(type) {
	case nil:
		return nil
	case []any:
		return v
	default:
		return []any{v}
	}
}

// contract compares two versions of an OpenAPI document.
type contract struct {
	before, now node
	seen        map[string]bool // schemas by name and direction
	faults      []string
}

func (c *contract) fault(format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf(format, args...))
}

// resolve follows a $ref within a document and returns its target.
func resolve(doc node, v any) (n node, ref string) {
	n = node{"": v}.under("")
	for n["$ref"] != nil {
		ref = n["$ref"].(string)
		n = doc
		for part := range strings.SplitSeq(strings.TrimPrefix(ref, "#/"), "/") {
			n = n.under(part)
		}
	}
	return n, ref
}

// both resolves the same place in both documents. If only the old one has it, ok is false
// and a fault is recorded.
func (c *contract) both(at string, before, now any) (b, n node, ok bool) {
	b, _ = resolve(c.before, before)
	if n, _ = resolve(c.now, now); n == nil && b != nil {
		c.fault("%s: gone", at)
	}
	return b, n, b != nil && n != nil
}

func (c *contract) paths() {
	for path := range c.before.under("paths") {
		current := c.now.under("paths")[path]
		if current == nil { // the paths of API v1 were described twice, also with a slash at their end
			current = c.now.under("paths")[strings.TrimSuffix(path, "/")]
		}
		before, now, ok := c.both(path, c.before.under("paths")[path], current)
		if !ok {
			continue
		}
		for method := range before {
			if method == "parameters" {
				continue
			}
			at := path + " " + method
			if b, n, ok := c.both(at, before[method], now[method]); ok {
				c.parameters(at, slices.Concat(before.list("parameters"), b.list("parameters")), slices.Concat(now.list("parameters"), n.list("parameters")))
				c.body(at, b, n)
				c.responses(at, b.under("responses"), n.under("responses"))
			}
		}
	}
	slices.Sort(c.faults)
}

func (c *contract) parameters(at string, before, now []any) {
	named := func(doc node, list []any) map[string]node {
		all := make(map[string]node)
		for _, p := range list {
			n, _ := resolve(doc, p)
			all[fmt.Sprint(n["in"], " parameter ", n["name"])] = n
		}
		return all
	}
	old, present := named(c.before, before), named(c.now, now)
	for name, p := range old {
		if b, n, ok := c.both(at+" "+name, p, present[name]); ok {
			c.schema(at+" "+name, b["schema"], n["schema"], true)
		}
	}
	for name, p := range present {
		if p["required"] == true && old[name]["required"] != true {
			c.fault("%s %s is required now", at, name)
		}
	}
}

func (c *contract) body(at string, before, now node) {
	b, _ := resolve(c.before, before["requestBody"])
	n, _ := resolve(c.now, now["requestBody"])
	if n["required"] == true && b["required"] != true {
		c.fault("%s: a body is required now", at)
	}
	c.content(at+" body", b, n, true)
}

func (c *contract) responses(at string, before, now node) {
	for status := range before {
		if status == "501" {
			continue // it stood for a feature that was missing, and goes when that feature comes
		}
		at := at + " response " + status
		if b, n, ok := c.both(at, before[status], now[status]); ok {
			c.content(at, b, n, false)
			for header := range b.under("headers") {
				c.both(at+" header "+header, b.under("headers")[header], n.under("headers")[header])
			}
		}
	}
}

func (c *contract) content(at string, before, now node, request bool) {
	for media := range before.under("content") {
		if b, n, ok := c.both(at+" "+media, before.under("content")[media], now.under("content")[media]); ok && b["schema"] != nil {
			c.schema(at, b["schema"], n["schema"], request)
		}
	}
}

// schema compares requests or answers.
func (c *contract) schema(at string, before, now any, request bool) {
	b, n, ok := c.both(at, before, now)
	if !ok {
		return
	}
	if _, ref := resolve(c.before, before); ref != "" {
		_, present := resolve(c.now, now)
		pair := fmt.Sprint(ref, present, request)
		if c.seen[pair] {
			return
		}
		c.seen[pair] = true
		at = strings.TrimPrefix(ref, "#/components/")
	}
	c.values(at, b, n, request)
	for name, property := range b.under("properties") {
		c.schema(at+"/"+name, property, n.under("properties")[name], request)
	}
	for _, inner := range []string{"items", "additionalProperties"} {
		if b.under(inner) != nil {
			c.schema(at+"/"+inner, b[inner], n[inner], request)
		}
	}
	for _, several := range []string{"allOf", "anyOf", "oneOf"} {
		for i, one := range b.list(several) {
			c.schema(fmt.Sprintf("%s/%s/%d", at, several, i), one, append(n.list(several), make([]any, i+1)...)[i], request)
		}
	}
	needed, had := n.list("required"), b.list("required")
	if !request {
		needed, had = had, needed
	}
	for _, name := range needed {
		if !slices.Contains(had, name) {
			c.fault("%s/%v %s", at, name, map[bool]string{true: "is required now", false: "may be missing now"}[request])
		}
	}
}

// values compares the values that a schema allows. Callers must still be able to send all
// old values. Answers must keep their type but may have new values.
func (c *contract) values(at string, b, n node, request bool) {
	wide, narrow := n.list("type"), b.list("type")
	if !request {
		wide, narrow = narrow, wide
	}
	if len(wide) > 0 && (len(narrow) == 0 || slices.ContainsFunc(narrow, func(v any) bool { return !slices.Contains(wide, v) })) {
		c.fault("%s: the type was %v and is %v", at, b.list("type"), n.list("type"))
	}
	for _, value := range b.list("enum") {
		if n["enum"] != nil && !slices.Contains(n.list("enum"), value) {
			c.fault("%s: %v is no longer allowed", at, value)
		}
	}
	if !request {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(n)) {
		less, limits := -1, strings.HasPrefix(name, "max")
		if strings.HasPrefix(name, "min") {
			less, limits = 1, true
		}
		switch was, is := number(b[name]), number(n[name]); {
		case limits && (b[name] == nil || float64(less)*(is-was) > 0):
			c.fault("%s: %s was %v and is %v", at, name, b[name], n[name])
		case (name == "default" || name == "pattern" || name == "format" || name == "const") && !reflect.DeepEqual(b[name], n[name]):
			c.fault("%s: %s was %v and is %v", at, name, b[name], n[name])
		}
	}
}

func number(v any) float64 {
	switch v := v.(type) {
	case int:
		return float64(v)
	case float64:
		return v
	}
	return 0
}
