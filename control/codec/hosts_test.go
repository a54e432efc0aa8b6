package codec

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"ecs/internal/task"
)

// faultPointers returns the pointers of an error's faults, separated by spaces.
func faultPointers(err error) string {
	var all []string
	if e, ok := errors.AsType[*task.Error](err); ok {
		for _, f := range e.Faults {
			all = append(all, f.Pointer)
		}
	}
	return strings.Join(all, " ")
}

func TestAListOfHostsChoosesItsNetwork(t *testing.T) {
	tooMany := `"allow_hosts":["a"` + strings.Repeat(`,"a"`, 1000) + `]`
	for members, want := range map[string]string{
		`"allow_hosts":["A.test.","a.test","*.b.test:22"]`: "hosts [a.test *.b.test:22]",
		`"allow_hosts":[]`:                           "hosts []",
		`"network":"hosts"`:                          "hosts []",
		`"network":"egress","allow_hosts":null`:      "egress []",
		`"network":"egress","allow_hosts":[]`:        "/allow_hosts",
		`"network":"none","allow_hosts":["a.test"]`:  "/allow_hosts",
		`"allow_hosts":"a.test"`:                     "/allow_hosts",
		`"allow_hosts":["!192.0.2.1"]`:               "/allow_hosts",
		`"allow_hosts":[1,"a.test","http://b.test"]`: "/allow_hosts/0 /allow_hosts/2",
		tooMany: "/allow_hosts",
	} {
		r, err := ParseTask([]byte(`{"image":"busybox",` + members + `}`))
		got := faultPointers(err)
		if err == nil {
			got = fmt.Sprintf("%s %s", r.Spec.Network, r.Spec.AllowHosts)
		}
		if got != want {
			t.Errorf("%.80s: got %q, %v, want %q", members, got, err, want)
		}
	}
}

func TestAnEmptyCeilingOnHostsDiffersFromNone(t *testing.T) {
	for list, want := range map[string][]string{`null`: nil, `[]`: {}, `["A.test","a.test"]`: {"a.test"}} {
		if k, _, err := ParseKeyChange([]byte(`{"hosts":` + list + `}`)); err != nil || !reflect.DeepEqual(k.Ceilings.Hosts, want) {
			t.Errorf("%s: got %#v, %v, want %#v", list, k.Ceilings.Hosts, err, want)
		}
	}
	if _, _, err := ParseKeyChange([]byte(`{"hosts":["*","!192.0.2.1"]}`)); faultPointers(err) != "/hosts/1" {
		t.Errorf("an exception: got %v, want a fault of that entry", err)
	}
}
