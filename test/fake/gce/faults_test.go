package gce

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"google.golang.org/api/compute/v1"
)

func network(name string) *compute.Network {
	return &compute.Network{Name: name, ForceSendFields: []string{"AutoCreateSubnetworks"}}
}

func TestFaults(t *testing.T) {
	var next Fault
	s, url := serve(t, Config{Fault: func(string) Fault {
		fault := next
		next = Fault{}
		return fault
	}})
	c := computeClient(t, url)

	next = Fault{Code: http.StatusServiceUnavailable}
	_, err := c.Networks.Insert(project, network("one")).Do()
	wantError(t, err, http.StatusServiceUnavailable, "backendError")
	if len(s.Leftovers()) > 0 {
		t.Errorf("a refused request had an effect: %q", s.Leftovers())
	}

	next = Fault{Code: http.StatusInternalServerError, Late: true}
	_, err = c.Networks.Insert(project, network("one")).RequestId("a").Do()
	wantError(t, err, http.StatusInternalServerError, "backendError")
	op, err := c.Networks.Insert(project, network("one")).RequestId("a").Do()
	done(t, c, op, err) // the first request's operation
	_, err = c.Networks.Insert(project, network("one")).RequestId("b").Do()
	wantError(t, err, http.StatusConflict, "alreadyExists")

	next = Fault{Operation: true}
	op, err = c.Networks.Delete(project, "one").Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "INTERNAL_ERROR" {
		t.Errorf("got %+v, want an internal error", op.Error)
	}
	op, err = c.Networks.Delete(project, "one").Do()
	done(t, c, op, err)

	addNetwork(t, c)
	newer := newInstance("one")
	newer.MachineType = "zones/" + zone + "/machineTypes/n4-standard-2"
	op, err = c.Instances.Insert(project, zone, newer).Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "UNSUPPORTED_OPERATION" {
		t.Errorf("got %+v, want another type of disk to be necessary", op.Error)
	}

	s.SetFull(zone, true)
	op, err = c.Instances.Insert(project, zone, newInstance("one")).Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "ZONE_RESOURCE_POOL_EXHAUSTED" {
		t.Errorf("got %+v, want the zone to be full", op.Error)
	}
	if left := s.Leftovers(); len(left) != 2 {
		t.Errorf("left over: %q, want the network and the subnetwork only", left)
	}
}

// TestRandomRequests compares the server with a model that knows only which networks and
// firewall rules exist.
func TestRandomRequests(t *testing.T) {
	_, url := serve(t, Config{})
	c := computeClient(t, url)
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 1))
		networks, rules := map[string]bool{}, map[string]string{}
		for range 150 {
			n, f := fmt.Sprintf("net-%d", random.IntN(3)), fmt.Sprintf("rule-%d", random.IntN(4))
			used := false
			for _, in := range rules {
				used = used || in == n
			}
			var op *compute.Operation
			var err error
			want := 0
			switch random.IntN(4) {
			case 0:
				op, err = c.Networks.Insert(project, network(n)).Do()
				if networks[n] {
					want = http.StatusConflict
				}
				networks[n] = true
			case 1:
				op, err = c.Networks.Delete(project, n).Do()
				if !networks[n] {
					want = http.StatusNotFound
				}
				networks[n] = used
			case 2:
				op, err = c.Firewalls.Insert(project, &compute.Firewall{Name: f, Network: "global/networks/" + n, Allowed: []*compute.FirewallAllowed{{IPProtocol: "tcp"}}}).Do()
				switch {
				case rules[f] != "":
					want = http.StatusConflict
				case !networks[n]:
					want = http.StatusBadRequest
				default:
					rules[f] = n
				}
			case 3:
				op, err = c.Firewalls.Delete(project, f).Do()
				if rules[f] == "" {
					want = http.StatusNotFound
				}
				delete(rules, f)
			}
			if want != 0 {
				reason := map[int]string{http.StatusConflict: "alreadyExists", http.StatusNotFound: "notFound", http.StatusBadRequest: "invalid"}
				wantError(t, err, want, reason[want])
				continue
			}
			op = finish(t, c, op, err)
			if refused := op.OperationType == "delete" && used && name(op.TargetLink) == n; (op.Error != nil) != refused {
				t.Fatalf("seed %d: %s of %s: %+v, want an error: %v", seed, op.OperationType, op.TargetLink, op.Error, refused)
			}
		}
		for f := range rules {
			op, err := c.Firewalls.Delete(project, f).Do()
			done(t, c, op, err)
		}
		for n, is := range networks {
			if is {
				op, err := c.Networks.Delete(project, n).Do()
				done(t, c, op, err)
			}
		}
	}
}
