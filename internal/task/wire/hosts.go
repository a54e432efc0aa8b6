package wire

import (
	"slices"
	"strings"

	"ecs/internal/hostlist"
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

// maxRefusalBytes limits a reason, which may be one that only a newer agent knows.
const maxRefusalBytes = 32

// ToReportedHosts is ToRefusedHosts for the report of an agent, and drops the hosts that are too many or malformed.
// Programs choose these names, and clients show them in commands that a user may copy.
func ToReportedHosts(messages []*ecsv1.RefusedHost) []task.RefusedHost {
	recent := ToRefusedHosts(messages[max(0, len(messages)-task.MaxRefusedHosts):])
	return slices.DeleteFunc(recent, func(h task.RefusedHost) bool {
		return !hostlist.IsOneHost(h.Host) || len(h.Reason) > maxRefusalBytes || strings.Trim(string(h.Reason), "abcdefghijklmnopqrstuvwxyz_") != ""
	})
}
