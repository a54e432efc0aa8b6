package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"ecs/ops/statuspage/cachet"
	"ecs/ops/statuspage/pingdom"
	"ecs/ops/statuspage/rest"
)

// timeout is how long an operator's command waits when a service asks for a pause.
const timeout = time.Minute

// Setup makes the checks at Pingdom, and the components and metrics of the status page if
// there is one in the settings. What exists is taken over, so it can be repeated. It reports
// each step to say.
func Setup(ctx context.Context, s *Settings, transport http.RoundTripper, say func(string)) error {
	service, err := s.service()
	if err != nil {
		return err
	}
	checks, err := s.pingdom(timeout, transport)
	if err != nil {
		return err
	}
	var page *cachet.Client
	if s.Cachet.URL != "" {
		if page, err = s.cachet(timeout, transport); err != nil {
			return err
		}
	}
	if err := s.setUpChecks(ctx, checks, service, say); err != nil {
		return again(err)
	}
	if page == nil {
		say("There is no cachet.url in the settings, so no status page was set up.")
		return nil
	}
	return again(errors.Join(s.setUpComponents(ctx, page, say), s.setUpMetrics(ctx, page, say)))
}

// again adds what to do if it is unknown whether something was made.
func again(err error) error {
	if e, ok := errors.AsType[*rest.Error](err); ok && e.Unsure {
		return fmt.Errorf("%w; run the command again: it takes over what exists", err)
	}
	return err
}

func (s *Settings) setUpChecks(ctx context.Context, client *pingdom.Client, service *url.URL, say func(string)) error {
	existing, err := client.Checks(ctx)
	if err != nil {
		return err
	}
	for _, w := range s.watches() {
		h, err := s.request(w, service)
		if err != nil {
			return err
		}
		old := named(existing, w.check)
		switch {
		case old == nil:
			err = client.Create(ctx, h)
		case old.Type != "http" || old.Host != h.Host:
			return fmt.Errorf("the name %q belongs to another check at Pingdom, of type %s for the host %s: "+
				"rename or delete that one, or change name in the settings", old.Name, old.Type, old.Host)
		default:
			err = client.Update(ctx, old.ID, h)
		}
		if err != nil {
			return err
		}
		say(fmt.Sprintf("Pingdom check %q: %s every %d min", h.Name, service.Scheme+"://"+service.Host+h.URL, h.Resolution))
	}
	return nil
}

func named(checks []pingdom.Check, name string) *pingdom.Check {
	for i := range checks {
		if checks[i].Name == name {
			return &checks[i]
		}
	}
	return nil
}

func (s *Settings) setUpComponents(ctx context.Context, page *cachet.Client, say func(string)) error {
	components, err := page.Components(ctx)
	if err != nil {
		return err
	}
	for _, w := range s.watches() {
		if w.component == "" {
			continue
		}
		if !slices.ContainsFunc(components, func(c cachet.Component) bool { return c.Name == w.component }) {
			if err := page.CreateComponent(ctx, w.component, w.about); err != nil {
				return err
			}
		}
		say(fmt.Sprintf("Cachet component %q: shows the check %q", w.component, w.check))
	}
	return nil
}

func (s *Settings) setUpMetrics(ctx context.Context, page *cachet.Client, say func(string)) error {
	metrics, err := page.Metrics(ctx)
	if err != nil {
		return err
	}
	there := make(map[string]cachet.Metric)
	for _, m := range metrics {
		there[m.Name] = m
	}
	for _, want := range s.metrics() {
		m, exists := there[want.name]
		switch {
		case !exists:
			err = page.CreateMetric(ctx, want.name, "ms", want.about)
		case m.Threshold != cachet.EachMinute:
			err = page.AcceptEachMinute(ctx, m)
		}
		if err != nil {
			return err
		}
		say(fmt.Sprintf("Cachet metric %q: %s", want.name, want.about))
	}
	return nil
}

type metric struct{ name, about string }

// metrics returns all metrics of the status page.
func (s *Settings) metrics() []metric {
	var all []metric
	for _, w := range s.watches() {
		if w.metric != "" {
			all = append(all, metric{w.metric, fmt.Sprintf("response time of the check %q", w.check)})
		}
	}
	return append(all, metric{s.insideMetric(), "time of a task that the cluster submits to itself"})
}

// Remove removes what Setup makes, with all results and points. It can be repeated.
func Remove(ctx context.Context, s *Settings, transport http.RoundTripper, say func(string)) error {
	service, err := absolute("service.url", s.Service.URL)
	if err != nil {
		return err
	}
	checks, err := s.pingdom(timeout, transport)
	if err != nil {
		return err
	}
	faults := []error{s.removeChecks(ctx, checks, service.Hostname(), say)}
	if s.Cachet.URL != "" {
		page, err := s.cachet(timeout, transport)
		if err != nil {
			return errors.Join(append(faults, err)...)
		}
		faults = append(faults, s.removeComponents(ctx, page, say), s.removeMetrics(ctx, page, say))
	}
	return errors.Join(faults...)
}

func (s *Settings) removeChecks(ctx context.Context, client *pingdom.Client, host string, say func(string)) error {
	existing, err := client.Checks(ctx)
	if err != nil {
		return err
	}
	ours := make(map[string]bool)
	for _, w := range s.watches() {
		ours[w.check] = true
	}
	for _, c := range existing {
		if !ours[c.Name] {
			continue
		}
		if c.Host != host {
			say(fmt.Sprintf("Pingdom check %q: not removed, because it is for the host %s", c.Name, c.Host))
			continue
		}
		if err := client.Delete(ctx, c.ID); err != nil {
			return err
		}
		say(fmt.Sprintf("Pingdom check %q: removed", c.Name))
	}
	return nil
}

func (s *Settings) removeComponents(ctx context.Context, page *cachet.Client, say func(string)) error {
	components, err := page.Components(ctx)
	if err != nil {
		return err
	}
	ours := make(map[string]bool)
	for _, w := range s.watches() {
		ours[w.component] = w.component != ""
	}
	for _, c := range components {
		if !ours[c.Name] {
			continue
		}
		if err := page.DeleteComponent(ctx, c.ID); err != nil {
			return err
		}
		say(fmt.Sprintf("Cachet component %q: removed", c.Name))
	}
	return nil
}

func (s *Settings) removeMetrics(ctx context.Context, page *cachet.Client, say func(string)) error {
	metrics, err := page.Metrics(ctx)
	if err != nil {
		return err
	}
	for _, m := range metrics {
		if !slices.ContainsFunc(s.metrics(), func(ours metric) bool { return ours.name == m.Name }) {
			continue
		}
		if err := page.DeleteMetric(ctx, m.ID); err != nil {
			return err
		}
		say(fmt.Sprintf("Cachet metric %q: removed", m.Name))
	}
	return nil
}
