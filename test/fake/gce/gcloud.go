package gce

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
)

// networkOwner may do everything, in the host projects and in the fake's own.
const (
	networkOwner      = "user:network-owner@example.com"
	networkOwnerToken = "access-token-of-the-network-owner"
)

// ruleFlags are the flags that both create and update of firewall rules have.
const ruleFlags = "project priority allow rules source-ranges source-service-accounts target-service-accounts " +
	"source-tags target-tags description"

// commands are the commands of `gcloud compute` that the fake knows, with the flags that take a
// value: https://cloud.google.com/sdk/gcloud/reference/compute
var commands = []struct {
	words, flags string
	run          func(*gcloud) error
}{
	{"firewall-rules create", ruleFlags + " network direction action", (*gcloud).createRule},
	{"firewall-rules update", ruleFlags, (*gcloud).updateRule},
	{"firewall-rules delete", "project", (*gcloud).deleteRule},
	{"networks subnets add-iam-policy-binding", "project region member role", (*gcloud).addBinding},
	{"networks subnets remove-iam-policy-binding", "project region member role", (*gcloud).removeBinding},
	{"shared-vpc associated-projects add", "host-project", (*gcloud).attach},
}

// gcloud is one run of a command.
type gcloud struct {
	server *Server
	name   string            // the argument
	flags  map[string]string // those that were given
}

// AsNetworkOwner carries out a gcloud command as the owner of the networks, and returns when it is
// done. The member user:YOU stands for the operator. Config.Fault does not apply to its requests.
func (s *Server) AsNetworkOwner(command string) error {
	words, err := shellWords(command)
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	for _, known := range commands {
		start := strings.Fields("gcloud compute " + known.words)
		if len(words) <= len(start) || !slices.Equal(words[:len(start)], start) {
			continue
		}
		g := &gcloud{server: s, name: words[len(start)]}
		if g.flags, err = parseFlags(known.flags, words[len(start)+1:]); err == nil {
			err = known.run(g)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
		return nil
	}
	return fmt.Errorf("%s: the fake does not know this command", command)
}

// shellWords splits a command whose words may be in quotes. It refuses what a shell would interpret.
func shellWords(command string) ([]string, error) {
	var words []string
	var word strings.Builder
	var quote rune
	for _, letter := range strings.ReplaceAll(command, "\\\n", "") + " " {
		switch {
		case letter == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(letter)
		case letter == '\'' || letter == '"':
			quote = letter
		case strings.ContainsRune("?*$&;|<>()#`\\", letter):
			return nil, fmt.Errorf("%q needs quotes in a shell", letter)
		case letter != ' ' && letter != '\n' && letter != '\t':
			word.WriteRune(letter)
		case word.Len() > 0:
			words = append(words, word.String())
			word.Reset()
		}
	}
	if quote != 0 {
		return nil, errors.New("a quote is not closed")
	}
	return words, nil
}

func parseFlags(names string, args []string) (map[string]string, error) {
	set := flag.NewFlagSet("gcloud", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.Bool("quiet", false, "")
	if strings.HasPrefix(names, ruleFlags) {
		set.Bool("disabled", false, "")
		set.Bool("no-disabled", false, "")
	}
	for name := range strings.FieldsSeq(names) {
		set.String(name, "", "")
	}
	if err := set.Parse(args); err != nil {
		return nil, err
	}
	if set.NArg() > 0 {
		return nil, fmt.Errorf("unrecognized arguments: %v", set.Args())
	}
	given := map[string]string{}
	set.Visit(func(f *flag.Flag) { given[f.Name] = f.Value.String() })
	for _, name := range []string{"project", "host-project", "region", "member", "role", "network"} {
		if set.Lookup(name) != nil && given[name] == "" {
			return nil, fmt.Errorf("--%s is missing", name)
		}
	}
	return given, nil
}

func (g *gcloud) rules() string { return "projects/" + g.flags["project"] + "/global/firewalls" }

func (g *gcloud) createRule() error {
	action := strings.ToLower(g.flags["action"])
	if (action == "") == (g.flags["allow"] == "") || (action == "") != (g.flags["rules"] == "") {
		return errors.New("give either --allow, or --action and --rules")
	}
	if action != "" && action != "allow" && action != "deny" {
		return errors.New("--action must be allow or deny")
	}
	rule := g.rule(action == "deny")
	rule["network"] = g.flags["network"]
	if !strings.Contains(g.flags["network"], "/") {
		rule["network"] = "projects/" + g.flags["project"] + "/global/networks/" + g.flags["network"]
	}
	if direction := g.flags["direction"]; direction != "" {
		rule["direction"] = strings.ToUpper(direction)
	}
	return g.change(http.MethodPost, g.rules(), rule)
}

func (g *gcloud) updateRule() error {
	var old compute.Firewall
	if err := g.send(http.MethodGet, g.rules()+"/"+g.name, nil, &old); err != nil {
		return err
	}
	return g.change(http.MethodPatch, g.rules()+"/"+g.name, g.rule(old.Denied != nil && g.flags["allow"] == ""))
}

func (g *gcloud) deleteRule() error { return g.change(http.MethodDelete, g.rules()+"/"+g.name, nil) }

// rule returns the fields of a firewall rule that the flags set.
func (g *gcloud) rule(denies bool) map[string]any {
	lists := map[string]string{"source-ranges": "sourceRanges", "source-tags": "sourceTags", "target-tags": "targetTags",
		"source-service-accounts": "sourceServiceAccounts", "target-service-accounts": "targetServiceAccounts"}
	rule := map[string]any{"name": g.name}
	for name, value := range g.flags {
		switch {
		case lists[name] != "":
			rule[lists[name]] = strings.FieldsFunc(value, func(letter rune) bool { return letter == ',' })
		case name == "priority":
			rule[name] = json.Number(value)
		case name == "description":
			rule[name] = value
		case name == "disabled" || name == "no-disabled":
			rule["disabled"] = name == "disabled"
		case name == "rules" && denies:
			rule["denied"] = protocols(value)
		case name == "rules" || name == "allow":
			rule["allowed"] = protocols(value)
		}
	}
	return rule
}

// protocols reads a list such as tcp:80,tcp:443,icmp. Like gcloud, it makes an entry of each item.
func protocols(list string) (all []*compute.FirewallAllowed) {
	for item := range strings.SplitSeq(list, ",") {
		protocol, ports, _ := strings.Cut(item, ":")
		all = append(all, &compute.FirewallAllowed{IPProtocol: protocol, Ports: strings.Fields(ports)})
	}
	return all
}

func (g *gcloud) addBinding() error {
	return g.changeMembers(func(members []string, member string) ([]string, error) {
		return slices.Compact(slices.Sorted(slices.Values(append(members, member)))), nil
	})
}

func (g *gcloud) removeBinding() error {
	return g.changeMembers(func(members []string, member string) ([]string, error) {
		i := slices.Index(members, member)
		if i < 0 {
			return nil, errors.New("no policy binding has the specified principal and role")
		}
		return slices.Delete(members, i, i+1), nil
	})
}

// changeMembers changes who has the role on the subnet.
func (g *gcloud) changeMembers(change func(members []string, member string) ([]string, error)) (err error) {
	subnet := fmt.Sprintf("projects/%s/regions/%s/subnetworks/%s", g.flags["project"], g.flags["region"], g.name)
	var policy compute.Policy
	if err := g.send(http.MethodGet, subnet+"/getIamPolicy", nil, &policy); err != nil {
		return err
	}
	member := g.flags["member"]
	if member == "user:YOU" {
		member = Owner
	}
	i := slices.IndexFunc(policy.Bindings, func(b *compute.Binding) bool { return b.Role == g.flags["role"] })
	if i < 0 {
		i = len(policy.Bindings)
		policy.Bindings = append(policy.Bindings, &compute.Binding{Role: g.flags["role"]})
	}
	if policy.Bindings[i].Members, err = change(policy.Bindings[i].Members, member); err != nil {
		return err
	}
	policy.Bindings = slices.DeleteFunc(policy.Bindings, func(b *compute.Binding) bool { return len(b.Members) == 0 })
	return g.send(http.MethodPost, subnet+"/setIamPolicy", &compute.RegionSetPolicyRequest{Policy: &policy}, &policy)
}

func (g *gcloud) attach() error {
	return g.change(http.MethodPost, "projects/"+g.flags["host-project"]+"/enableXpnResource",
		&compute.ProjectsEnableXpnResourceRequest{XpnResource: &compute.XpnResourceId{Id: g.name, Type: "PROJECT"}})
}

// change sends a request that starts an operation, and waits for its end.
func (g *gcloud) change(method, path string, body any) error {
	var op compute.Operation
	err := g.send(method, path, body, &op)
	for err == nil && op.Status != "DONE" {
		err = g.send(http.MethodPost, g.server.reference(op.SelfLink)+"/wait", nil, &op)
	}
	if err == nil && op.Error != nil {
		return errors.New(op.Error.Errors[0].Message)
	}
	return err
}

// send hands a request to the Compute API, and decodes the answer into result.
func (g *gcloud) send(method, path string, body, result any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	r := httptest.NewRequest(method, "/compute/v1/"+path, &text)
	r.Header.Set("Authorization", "Bearer "+networkOwnerToken)
	c, fault := g.server.read(r, "compute", path)
	if fault != nil {
		return fault
	}
	answer, fault := g.server.handle("compute", c)
	if fault != nil {
		return fault
	}
	return json.Unmarshal(answer.(json.RawMessage), result)
}
