package gce

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// maxOperators is how many logic operators a condition may have: https://cloud.google.com/iam/quotas
const maxOperators = 12

// nameTest matches a test of a resource's name. Its groups are the prefix and the suffix of
// the template, the operator, and the text.
var nameTest = regexp.MustCompile(`^resource\.name\.extract\("([^"{}]*)\{\w+\}([^"{}]*)"\) (==|!=) "([^"]*)"$`)

// grantLimit matches the condition that limits the roles which a member may grant and revoke:
// https://cloud.google.com/iam/docs/setting-limits-on-granting-roles
var grantLimit = regexp.MustCompile(`^api\.getAttribute\('iam\.googleapis\.com/modifiedGrantsByRole', \[\]\)\.hasOnly\(\[([^\]]*)\]\)$`)

// namedKinds are the collections whose names conditions can see. Networks and operations are not
// among them: https://cloud.google.com/iam/docs/conditions-resource-attributes
var namedKinds = []string{"instances", "disks", "images", "instanceTemplates", "firewalls", "forwardingRules", "backendServices"}

// checkCondition refuses the condition of a binding if IAM would, or if the fake cannot evaluate it.
func checkCondition(policy, binding map[string]any) *apiError {
	condition, has := binding["condition"].(map[string]any)
	if !has {
		return nil
	}
	text := fmt.Sprint(condition["expression"])
	if fmt.Sprint(policy["version"]) != "3" || condition["title"] == nil || strings.Count(text, "&&")+strings.Count(text, "||") > maxOperators {
		return statusf(http.StatusBadRequest, "INVALID_ARGUMENT", "A condition needs a policy of version 3, a title, and at most %d logic operators.", maxOperators)
	}
	if _, known := evaluate(text, ""); !known && !grantLimit.MatchString(text) {
		return failf(http.StatusNotImplemented, "notImplemented", "The fake cannot evaluate the condition %s", text)
	}
	return nil
}

// applies reports whether a binding has no condition, or one that holds for a need.
func applies(binding map[string]any, n need) bool {
	condition, has := binding["condition"].(map[string]any)
	if !has {
		return true
	}
	text := fmt.Sprint(condition["expression"])
	if limit := grantLimit.FindStringSubmatch(text); limit != nil {
		return !slices.ContainsFunc(n.modified, func(role string) bool { return !strings.Contains(limit[1], "'"+role+"'") })
	}
	holds, _ := evaluate(text, n.on)
	return holds && slices.ContainsFunc(namedKinds, func(kind string) bool { return strings.Contains(n.on, "/"+kind+"/") })
}

// modifiedRoles returns the roles whose members or conditions differ between two policies.
func modifiedRoles(old, next map[string]any) (modified []string) {
	type grant struct{ role, member, condition string }
	in := map[grant]int{} // a bit for each policy that has it
	for i, policy := range []map[string]any{old, next} {
		for _, binding := range objects(policy["bindings"]) {
			members, _ := binding["members"].([]any)
			for _, member := range members {
				in[grant{fmt.Sprint(binding["role"]), fmt.Sprint(member), fmt.Sprint(binding["condition"])}] |= 1 << i
			}
		}
	}
	for g, policies := range in {
		if policies != 0b11 {
			modified = append(modified, g.role)
		}
	}
	return modified
}

// evaluate knows comparisons that are joined by && and ||, without parentheses. It follows
// https://cloud.google.com/iam/docs/conditions-attribute-reference#extract
func evaluate(expression, resource string) (holds, known bool) {
	for alternative := range strings.SplitSeq(expression, "||") {
		all := true
		for test := range strings.SplitSeq(alternative, "&&") {
			parts := nameTest.FindStringSubmatch(strings.TrimSpace(test))
			if parts == nil {
				return false, false
			}
			_, value, _ := strings.Cut(resource, parts[1])
			if suffix := parts[2]; suffix != "" {
				value = value[:max(0, strings.Index(value, suffix))]
			}
			all = all && (value == parts[4]) == (parts[3] == "==")
		}
		holds = holds || all
	}
	return holds, true
}
