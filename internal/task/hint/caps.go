package hint

import (
	"regexp"
	"slices"
	"strings"

	"ecs/internal/lazy"
	"ecs/internal/task"
	"ecs/proto/api"
)

// needs maps the error messages of operations that the kernel has refused to the capabilities that they
// need. The first pattern that matches is used.
var needs = []struct {
	operation func() *regexp.Regexp
	caps      []string // nil: tasks can't have it
}{
	{lazy.Regexp(`mknod`), []string{"MKNOD"}},
	{lazy.Regexp(`\b(u?mount|unshare|nsenter|iptables|nft|netlink|modprobe|insmod|(set)?hostname|sysctl|swapon|date)\b|/(proc|sys|dev)/`), nil},
	{lazy.Regexp(`^(tar|cp|install|rsync): .*owner`), []string{"CHOWN", "FOWNER"}}, // these change modes next
	{lazy.Regexp(`chown|chgrp|owner|changing group`), []string{"CHOWN"}},
	{lazy.Regexp(`set(e|re|res)?[ug]id|setgroups|initgroups|(set|change) (user|uid|group|gid)`), []string{"SETGID", "SETUID"}},
	{lazy.Regexp(`\b(ping|icmp|raw|sock_raw)\b`), []string{"NET_RAW"}},
	{lazy.Regexp(`\b(bind|listen)`), []string{"NET_BIND_SERVICE"}},
	{lazy.Regexp(`chroot|root directory`), []string{"SYS_CHROOT"}},
	{lazy.Regexp(`\b(kill|signal)`), []string{"KILL"}},
	{lazy.Regexp(`setcap|capabilit`), []string{"SETFCAP"}},
	{lazy.Regexp(`chmod|utime|setting times|preserving|(permissions of|change mode|changing mode)`), []string{"FOWNER"}},
	{lazy.Regexp(`permission denied|eacces`), []string{"DAC_OVERRIDE"}}, // another user's file
}

// usersTools matches tools that don't say which operation was refused.
var usersTools = lazy.Regexp(`(?m)^(su|runuser|useradd|usermod|groupadd|adduser|chpasswd|passwd): .*fail`)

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
	unclear = usersTools().MatchString(text)
	var before string // of a traceback, whose last line does not name the operation
	for line := range strings.Lines(text) {
		if !denied().MatchString(line) {
			before = line
			continue
		}
		found := false
		for _, context := range []string{line, before + line} {
			for _, n := range needs {
				if n.operation().MatchString(context) {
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
