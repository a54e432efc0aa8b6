package daemon

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"ecs/proto/api"
)

// List is a setting with several values: repeated, or separated by commas. It is empty but not nil if a
// file gives it as [].
type List []string

// String joins the values with commas.
func (l *List) String() string { return strings.Join(*l, ",") }

// Set appends the values.
func (l *List) Set(text string) error {
	for _, v := range strings.Split(text, ",") {
		if v = strings.TrimSpace(v); v != "" {
			*l = append(*l, v)
		}
	}
	return nil
}

// Bytes is a size: 512MiB, 2GiB, or a plain number of bytes.
type Bytes int64

// String returns the size in the format of Set.
func (b *Bytes) String() string {
	if *b == 0 {
		return ""
	}
	return api.Size(*b).String()
}

// Set parses a size.
func (b *Bytes) Set(text string) error { return setAmount(b, text, api.ParseSize) }

// CPUs is an amount of CPU in thousandths of a core: 2, 0.5 or 500m.
type CPUs int64

// String returns the amount in the format of Set.
func (c *CPUs) String() string {
	if *c == 0 {
		return ""
	}
	return api.CPU(*c).String()
}

// Set parses an amount of CPU.
func (c *CPUs) Set(text string) error { return setAmount(c, text, api.ParseCPU) }

func setAmount[T ~int64](to *T, text string, parse func(string) (int64, error)) error {
	n, err := parse(text)
	if err != nil {
		return err
	}
	if n < 0 {
		return fmt.Errorf("%s must not be negative", text)
	}
	*to = T(n)
	return nil
}

// Reserve is the part of a machine that is not available for tasks:
// cpu=0.5,memory=512MiB.
type Reserve struct {
	CPUs   CPUs
	Memory Bytes
}

// String returns the reserve in the format of Set.
func (r *Reserve) String() string {
	var parts []string
	if r.CPUs != 0 {
		parts = append(parts, "cpu="+r.CPUs.String())
	}
	if r.Memory != 0 {
		parts = append(parts, "memory="+r.Memory.String())
	}
	return strings.Join(parts, ",")
}

// Set parses a reserve and replaces the old one.
func (r *Reserve) Set(text string) error {
	var next Reserve
	var faults []error
	for _, part := range strings.Split(text, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		switch name {
		case "cpu":
			faults = append(faults, next.CPUs.Set(value))
		case "memory":
			faults = append(faults, next.Memory.Set(value))
		default:
			faults = append(faults, fmt.Errorf("%q is neither cpu=AMOUNT nor memory=SIZE", part))
		}
	}
	if err := errors.Join(faults...); err != nil {
		return err
	}
	*r = next
	return nil
}

// Choice is a setting with a fixed list of values.
type Choice struct {
	Value   string
	Allowed []string
}

// String returns the value.
func (c *Choice) String() string { return c.Value }

// Set accepts one of the allowed values.
func (c *Choice) Set(text string) error {
	for _, a := range c.Allowed {
		if text == a {
			c.Value = a
			return nil
		}
	}
	return fmt.Errorf("%q is not one of %s", text, strings.Join(c.Allowed, ", "))
}

// typed is a setting of one of the types of package flag, whose errors say only "parse
// error".
type typed struct {
	flag.Getter
	want string
}

// Set parses the value. Its error says what the value must be.
func (t typed) Set(text string) error {
	err := t.Getter.Set(text)
	if err != nil && err.Error() == "parse error" {
		return fmt.Errorf("%q is not %s", text, t.want)
	}
	return err
}

// IsBoolFlag reports whether the flag may be given without a value.
func (t typed) IsBoolFlag() bool {
	_, yes := t.Get().(bool)
	return yes
}

// withDays is a duration of package flag that also accepts days.
type withDays struct{ flag.Getter }

// Set parses the format of api.ParseDuration.
func (w withDays) Set(text string) error {
	if d, err := api.ParseDuration(text); err == nil {
		text = d.String()
	}
	return w.Getter.Set(text)
}

// DescribeType makes the errors of a flag say what it must be, and lets a duration have days.
func DescribeType(f *flag.Flag) {
	value, ok := f.Value.(flag.Getter)
	if !ok {
		return
	}
	switch value.Get().(type) {
	case int, int64, uint, uint64:
		f.Value = typed{value, "a whole number"}
	case float64:
		f.Value = typed{value, "a number"}
	case time.Duration:
		f.Value = typed{withDays{value}, "a duration, such as 90s or 5m"}
	case bool:
		f.Value = typed{value, "true or false"}
	}
}
