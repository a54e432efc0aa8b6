package hint

import (
	"regexp"
	"slices"
	"strings"

	"ecs/internal/task"
	"ecs/proto/api"
)

// needs maps the error messages of operations that the kernel has refused to the capabilities that they
// need. The first pattern that matches is used.
var needs = []struct {
	operation *regexp.Regexp
	caps      []string // nil: tasks can't have it
}{
	{regexp.MustCompile(`mknod`), []string{"MKNOD"}},
	{regexp.MustCompile(`\b(u?mount|unshare|nsenter|iptables|nft|netlink|modprobe|insmod|(set)?hostname|sysctl|swapon|date)\b|/(proc|sys|dev)/`), nil},
	{regexp.MustCompile(`^(tar|cp|install|rsync): .*owner`), []string{"CHOWN", "FOWNER"}}, // these change modes next
	{regexp.MustCompile(`chown|chgrp|owner|changing group`), []string{"CHOWN"}},
	{regexp.MustCompile(`set(e|re|res)?[ug]id|setgroups|initgroups|(set|change) (user|uid|group|gid)`), []string{"SETGID", "SETUID"}},
	{regexp.MustCompile(`\b(ping|icmp|raw|sock_raw)\b`), []string{"NET_RAW"}},
	{regexp.MustCompile(`\b(bind|listen)`), []string{"NET_BIND_SERVICE"}},
	{regexp.MustCompile(`chroot|root directory`), []string{"SYS_CHROOT"}},
	{regexp.MustCompile(`\b(kill|signal)`), []string{"KILL"}},
	{regexp.MustCompile(`setcap|capabilit`), []string{"SETFCAP"}},
	{regexp.MustCompile(`chmod|utime|setting times|preserving|(permissions of|change mode|changing mode)`), []string{"FOWNER"}},
	{regexp.MustCompile(`permission denied|eacces`), []string{"DAC_OVERRIDE"}}, // another user's file
}

// usersTools matches tools that don't say which operation was refused.
var usersTools = regexp.MustCompile(`(?m)^(su|runuser|useradd|usermod|groupadd|adduser|chpasswd|passwd): .*fail`)

// forRoot returns a hint for a program of root that lacks capabilities.
func forRoot(t *api.Task, text string) []Hint {
	if t.Spec.Capabilities == api.CapabilitiesDocker {
		return nil
	}
	missing, unclear := missing(text)
	missing = slices.DeleteFunc(missing, func(c string) bool { return slices.Contains(t.Spec.CapAdd, c) })
	all := Hint{"the program may need capabilities, which tasks do not have by default", "--cap-add default for those that `docker run` gives",
		`"capabilities":"docker" for those that Docker gives`}
	switch {
	case len(missing) == 0 && unclear && len(t.Spec.CapAdd) < len(task.DockerCaps()), len(missing) > 2:
		return []Hint{all}
	case len(missing) == 0:
		return nil
	}
	what := "the capability " + missing[0]
	if len(missing) > 1 {
		what = "the capabilities " + strings.Join(missing, " and ")
	}
	return []Hint{{"the program lacks " + what, "--cap-add " + strings.Join(missing, ",") + ", or " + all.Flag,
		`"cap_add":["` + strings.Join(missing, `","`) + `"], or ` + all.Field}}
}

// missing returns the capabilities that the refused operations need, sorted. unclear is true if stderr
// also has refusals that no pattern explains.
func missing(text string) (caps []string, unclear bool) {
	unclear = usersTools.MatchString(text)
	var before string // of a traceback, whose last line does not name the operation
	for line := range strings.Lines(text) {
		if !denied.MatchString(line) {
			before = line
			continue
		}
		found := false
		for _, context := range []string{line, before + line} {
			for _, n := range needs {
				if n.operation.MatchString(context) {
					caps, found = append(caps, n.caps...), true
					break
				}
			}
			if found {
				break
			}
		}
		unclear = unclear || !found
	}
	slices.Sort(caps)
	return slices.Compact(caps), unclear
}
