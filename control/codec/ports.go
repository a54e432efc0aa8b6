package codec

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/proto/api"
)

// PortHostForm describes the values that ValidPortHost accepts, and follows the name of the field in a message.
const PortHostForm = "must be a host name with an optional port, such as localhost:" + task.PortPlaceholder

var portHost = regexp.MustCompile(`^[A-Za-z0-9._-]+(:[0-9]{1,5})?$`)

// ValidPortHost reports whether a text may be the field port_host of a task.
func ValidPortHost(text string) bool {
	return text == "" || len(text) <= 255 && portHost.MatchString(strings.ReplaceAll(text, task.PortPlaceholder, "65535"))
}

// parsePorts reads the members that say how the ports of a task are served. s.Exec and s.Idle must be set already.
func parsePorts(o *strictjson.Fields, s *task.Spec) {
	s.PublicPorts, s.PortHost = publicPorts(o), o.Text("port_host")
	if !ValidPortHost(s.PortHost) {
		o.Faults.Add(o.At("port_host"), "", "%s", PortHostForm)
	}
	needsExec := func(used bool, name string) {
		if used && !s.Exec && !s.Idle {
			o.Faults.Add(o.At(name), "", `needs "exec":true or "idle":true, because other tasks take no connections`)
		}
	}
	needsExec(len(s.PublicPorts) > 0, "public_ports")
	needsExec(s.PortHost != "", "port_host")
}

// publicPorts returns the ports sorted and without duplicates.
func publicPorts(o *strictjson.Fields) (ports []int) {
	v := o.Of("public_ports", strictjson.Array)
	if v == nil {
		return nil
	}
	if len(v.Items) > api.MaxPublicPorts {
		o.Faults.Add(v.Pointer, "", "may have at most %d ports; the port %d stands for all", api.MaxPublicPorts, api.AllPorts)
		return nil
	}
	for _, item := range v.Items {
		switch port, err := strictjson.ParseCount(item.Text); {
		case item.Kind != strictjson.Number || err != nil || port < 0 || port > math.MaxUint16:
			o.Faults.Add(item.Pointer, "", "must be a port between 1 and 65535, or %d for all ports", api.AllPorts)
		case portdomain.Reserved(int(port)):
			o.Faults.Add(item.Pointer, "", "is reserved for ECS itself; let your server listen on another port")
		default:
			ports = append(ports, int(port))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// ParsePortLink parses an api.PortLinkRequest, and returns the lifetime of the link. The body may be empty.
func ParsePortLink(body []byte) (lifetime time.Duration, err error) {
	err = parseOptional(body, func(o *strictjson.Fields) { lifetime = o.Duration("expires_in", time.Second, api.MaxLinkLifetime) })
	return cmp.Or(lifetime, api.DefaultLinkLifetime), err
}
