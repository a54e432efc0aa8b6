package batch

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestRateAndHaltReachTheCluster(t *testing.T) {
	for flags, want := range map[string]pace{
		"--halt never":                         {},
		"--rate 86400/2d":                      {rate: 0.5},
		"--rate 0.5 --halt 3":                  {rate: 0.5, halt: &api.BatchHalt{Failures: 3}},
		"--rate 30/m --halt 2.5%":              {rate: 0.5, halt: &api.BatchHalt{Percent: 2.5}},
		"--rate 1/10s --halt now,fail=1":       {rate: 0.1, halt: &api.BatchHalt{Failures: 1, Now: true}},
		"--rate 7200/hour --halt soon,fail=9%": {rate: 2, halt: &api.BatchHalt{Percent: 9}},
	} {
		s := newService(t, 1)
		_, stderr, status := s.run("a\n", strings.Fields("run -d "+flags+" busybox:1")...)
		if got := (pace{rate: s.head.Rate, halt: s.head.Halt}); status != 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v and %+v with status %d: %s", flags, got.rate, got.halt, status, stderr)
		}
	}
	for flag := range strings.FieldsSeq("--rate=0 --rate=nan --rate=inf --rate=-1/-1s --rate=5/ --rate=5/week --rate= " +
		"--halt=-1 --halt=0% --halt=101% --halt=nan% --halt=1.5 --halt=now --halt=now,success=1 --halt=") {
		if _, stderr, status := newService(t, 1).run("a\n", "run", "-d", flag, "busybox:1"); status != 2 {
			t.Errorf("%s: got status %d, want 2: %s", flag, status, stderr)
		}
	}
}

func FuzzPace(f *testing.F) {
	for _, text := range []string{"3", "1e308/1ns", "30/m", "now,fail=10%"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		rate, err := parseRate(text)
		if _, notANumber := json.Marshal(rate); notANumber != nil || (err == nil) != (rate > 0) {
			t.Errorf("got the rate %v and %v", rate, err)
		}
		if halt, _ := parseHalt(text); halt != nil && (halt.Failures > 0) == (halt.Percent > 0 && halt.Percent <= 100) {
			t.Errorf("got %+v, want either a number or a share", halt)
		}
	})
}
