package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
)

// identityResults compares the control plane's rate of tasks that get an identity token with that of other tasks.
type identityResults struct {
	Plain     float64 `json:"plain_per_second"` // the median of the rounds, like WithToken and Ratio
	WithToken float64 `json:"with_token_per_second"`
	Ratio     float64 `json:"ratio"`
	Lowest    float64 `json:"lowest_ratio"`
	Highest   float64 `json:"highest_ratio"`
}

// identityRounds is odd, so that the median is one of the rounds.
const identityRounds = 61

// measureIdentity lets both kinds of tasks take short turns on one cluster, because the machine's speed drifts.
func measureIdentity(ctx context.Context, o options) (_ *identityResults, err error) {
	p, err := startPlane(ctx, o, o.port+100)
	if err != nil {
		return nil, err
	}
	defer p.stop()
	defer func() { err = p.explain(err) }()
	admin, err := p.status.Client()
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	provider := "projects/123456789012/locations/global/workloadIdentityPools/ecs-abcd1234/providers/cluster"
	if _, err := admin.ChangeSettings(ctx, map[string]*string{"identity_google_provider": &provider}); err != nil {
		return nil, err
	}
	// Both kinds have a network, because a task that cannot reach Google would only get a warning.
	const identity = `"identity":["google"],`
	common := `"network":"egress",` + strings.TrimPrefix(fakeTask, "{")
	var callers [2]*caller
	for i, body := range []string{"{" + common, "{" + identity + common} {
		callers[i] = newCaller(p.status, p.status.Endpoints, body)
		defer callers[i].close()
		if _, _, err := callers[i].closed(ctx, fullLoad, o.warmup); err != nil {
			return nil, err
		}
	}
	var rates [2][]float64
	var ratios []float64
	for round := range identityRounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			times, took, err := callers[i].closed(ctx, fullLoad, o.span/4)
			if err != nil {
				return nil, err
			}
			rates[i] = append(rates[i], float64(len(times))/took.Seconds())
		}
		ratios = append(ratios, rates[1][round]/rates[0][round])
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	return &identityResults{Plain: median(rates[0]), WithToken: median(rates[1]),
		Ratio: median(ratios), Lowest: slices.Min(ratios), Highest: slices.Max(ratios)}, nil
}

func (r *identityResults) print(w io.Writer) {
	fmt.Fprintf(w, "\nThe control plane runs %.0f tasks per second with the identity google, and %.0f without.\n",
		r.WithToken, r.Plain)
	fmt.Fprintf(w, "The ratio is %.2f (%.2f to %.2f in %d rounds).\n", r.Ratio, r.Lowest, r.Highest, identityRounds)
}
