package batch

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

const (
	parallelUsage = "run at most `N` items at once"
	rateUsage     = "start at most `N` items per second, such as 5 or 0.5, or in another time, such as 30/m"
)

// pace is the flags that say how fast the items of a batch start, and when it gives up.
type pace struct {
	parallel int
	rate     float64
	halt     *api.BatchHalt // nil means never
}

func declarePace(flags *pflag.FlagSet) *pace {
	p := new(pace)
	flags.IntVar(&p.parallel, "parallel", 0, parallelUsage)
	flags.Func("rate", rateUsage, func(text string) (err error) {
		p.rate, err = parseRate(text)
		return err
	})
	flags.Func("halt", "start no more items once `N` items or N% of all items have failed; now,fail=N also cancels the running ones; \"never\" is no limit", func(text string) (err error) {
		p.halt, err = parseHalt(text)
		return err
	})
	return p
}

func (p *pace) check(flags *pflag.FlagSet) error {
	if flags.Changed("parallel") && (p.parallel < 1 || p.parallel > api.MaxBatchParallel) {
		return cli.Usagef("--parallel must be from 1 to %d", api.MaxBatchParallel)
	}
	return nil
}

var rateUnits = map[string]time.Duration{
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hour": time.Hour,
	"d": 24 * time.Hour, "day": 24 * time.Hour,
}

// parseRate returns the starts per second for a value of --rate.
func parseRate(text string) (float64, error) {
	number, unit, hasUnit := strings.Cut(strings.ToLower(text), "/")
	per, known := rateUnits[unit]
	if !hasUnit {
		per = time.Second
	} else if !known {
		per, _ = api.ParseDuration(unit) // after an error it is 0, which is refused below
	}
	n, err := strconv.ParseFloat(number, 64)
	if rate := n / per.Seconds(); err == nil && per > 0 && rate > 0 && !math.IsInf(rate, 0) {
		return rate, nil
	}
	return 0, errors.New("want a number of starts above 0, such as 5 or 0.5 per second, or 30/m, 100/h or 1/10s")
}

// parseHalt reads a value of --halt, which may be spelled as for GNU parallel. It returns nil for never.
func parseHalt(text string) (*api.BatchHalt, error) {
	text = strings.ToLower(text)
	if text == "never" || text == "0" {
		return nil, nil
	}
	if strings.Contains(text, "success=") || strings.Contains(text, "done=") {
		return nil, errors.New("a batch can halt only because of failures: write fail=N")
	}
	limit, now := strings.CutPrefix(text, "now,")
	if !now {
		limit = strings.TrimPrefix(text, "soon,")
	}
	limit = strings.TrimPrefix(limit, "fail=")
	if number, isShare := strings.CutSuffix(limit, "%"); isShare {
		if percent, err := strconv.ParseFloat(number, 64); err == nil && percent > 0 && percent <= 100 {
			return &api.BatchHalt{Percent: percent, Now: now}, nil
		}
	} else if n, err := strconv.Atoi(limit); err == nil && n > 0 {
		return &api.BatchHalt{Failures: n, Now: now}, nil
	}
	return nil, errors.New("want a number of failures such as 3, a share of up to 100% such as 10%, soon,fail=3, now,fail=10% or never")
}
