package wire

import (
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// FromRefusedHosts converts refused hosts to their messages.
func FromRefusedHosts(hosts []task.RefusedHost) (messages []*ecsv1.RefusedHost) {
	for _, h := range hosts {
		messages = append(messages, &ecsv1.RefusedHost{Host: h.Host, Reason: string(h.Reason), LastAt: FromTime(h.LastAt)})
	}
	return messages
}

// ToRefusedHosts is the inverse of FromRefusedHosts.
func ToRefusedHosts(messages []*ecsv1.RefusedHost) (hosts []task.RefusedHost) {
	for _, m := range messages {
		hosts = append(hosts, task.RefusedHost{Host: m.GetHost(), Reason: task.HostRefusal(m.GetReason()), LastAt: ToTime(m.GetLastAt())})
	}
	return hosts
}
