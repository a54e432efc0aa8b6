package codec

import (
	"ecs/control/codec/strictjson"
	"ecs/internal/task"
	"ecs/proto/api"
)

// ParseNetworkChange parses the body of PUT /v2/tasks/{id}/network, and returns the new list as it is stored.
func ParseNetworkChange(body []byte) (hosts []string, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		if v := o.Member("allow_hosts"); v == nil || v.Kind == strictjson.Null {
			o.Faults.Add(o.At("allow_hosts"), "", `is missing; it is the new list, such as ["example.com"], or [] to close the network`)
		}
		hosts, _ = hostList(o, "allow_hosts")
	})
	return hosts, err
}

// RenderNetwork returns the network of a task as the API shows it. Its lists are never null.
func RenderNetwork(s *task.Spec, refused []task.RefusedHost) api.Network {
	return api.Network{Network: string(s.Network), AllowHosts: append([]string{}, s.AllowHosts...),
		RefusedHosts: append([]api.RefusedHost{}, RenderRefusedHosts(refused)...)}
}
