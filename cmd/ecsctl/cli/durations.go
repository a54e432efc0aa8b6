package cli

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/pflag"
)

// duration is a flag's value that also accepts a number alone, as seconds. That is what the
// flags of docker and kubectl take.
type duration struct{ value *time.Duration }

// Duration returns a flag's value that stores a duration in value.
func Duration(value *time.Duration) pflag.Value { return duration{value} }

// DurationVar is pflag's DurationVar with such a value. Its default is 0.
func DurationVar(flags *pflag.FlagSet, value *time.Duration, name, usage string) {
	flags.Var(duration{value}, name, usage)
}

// String implements pflag.Value.
func (d duration) String() string {
	if d.value == nil || *d.value == 0 {
		return ""
	}
	return d.value.String()
}

// Type implements pflag.Value.
func (d duration) Type() string { return "duration" }

// Set implements pflag.Value.
func (d duration) Set(text string) (err error) {
	if seconds, notNumber := strconv.Atoi(text); notNumber == nil {
		text = fmt.Sprint(seconds, "s")
	}
	if *d.value, err = time.ParseDuration(text); err != nil {
		return errors.New("want a duration such as 30s, 5m or 1h30m")
	}
	return nil
}
