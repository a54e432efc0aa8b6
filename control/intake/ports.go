package intake

import (
	"slices"
	"strings"

	"ecs/control/cluster/settings"
	"ecs/internal/task"
)

// viteHosts is the variable with which a platform tells Vite its host names. Vite refuses all others, except those below localhost.
const viteHosts = "__VITE_ADDITIONAL_SERVER_ALLOWED_HOSTS="

// fitPorts applies the cluster's settings for ports to a task. It refuses public ports unless an admin has allowed them.
func fitPorts(s *task.Spec, secrets task.Secrets, ports settings.Ports) error {
	if len(s.PublicPorts) > 0 && !ports.AllowPublic {
		return refusalFor(task.CodeForbidden, []task.Fault{{Pointer: "/public_ports", Detail: "is not allowed in this cluster; " +
			"`ecsctl url` gives a link to a private port (an admin can allow public ones with `ecsctl cluster set allow_public_ports=true`)"}})
	}
	setsHosts := func(variable string) bool { return strings.HasPrefix(variable, viteHosts) }
	if s.Exec && !ports.Domain.IsLocal() && !slices.ContainsFunc(slices.Concat(s.Env, secrets.Env), setsHosts) {
		s.Env = append(slices.Clip(s.Env), viteHosts+"."+ports.Domain.Name)
	}
	return nil
}
