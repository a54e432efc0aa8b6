package health

import (
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// Measure reports the gauges of a control node; see telemetry.Source. Those of the
// replicated state are the same on every node that is up to date.
func (r *Reporter) Measure(set func(name string, value float64, labels ...string)) {
	leader, _ := r.cfg.Raft.Leader()
	set("ecs_leader_known", number(leader != "" && r.cfg.Raft.LastContact() < leaderlessLimit))
	set("ecs_leader", number(leader == r.cfg.ID))
	set("ecs_voters", float64(r.voters()))
	r.measureBackups(set)
	set("ecs_damaged_data", number(r.damaged()))
	if last := r.cfg.Comparison(); last != nil {
		set("ecs_comparison_timestamp_seconds", float64(last.Time.Unix()))
		for result, nodes := range map[string][]string{"equal": last.Equal, "different": last.Different, "undecided": last.Undecided, "skipped": last.Skipped} {
			set("ecs_comparison_nodes", float64(len(nodes)), result)
		}
	}
	if r.cfg.NotAfter != nil {
		set("ecs_certificate_expiry_timestamp_seconds", float64(r.cfg.NotAfter().Unix()), "node")
	}
	if r.cfg.PublicNotAfter != nil {
		set("ecs_certificate_expiry_timestamp_seconds", float64(r.cfg.PublicNotAfter().Unix()), "public")
	}
	if r.cfg.PortsNotAfter != nil {
		set("ecs_certificate_expiry_timestamp_seconds", float64(r.cfg.PortsNotAfter().Unix()), "ports")
	}
	type kind struct{ role, version string }
	members := make(map[kind]int)
	for _, m := range r.cfg.Gossip.Snapshot() {
		members[kind{m.Role, m.Version}]++
	}
	for k, n := range members {
		set("ecs_members", float64(n), k.role, k.version)
	}
	set("ecs_setting_problems", float64(len(r.cfg.Settings().Problems)))
	r.measureObjectStore(set)
	for _, u := range r.roomUsage() {
		set("ecs_result_room_used_ratio", u.Ratio, u.Pool)
	}
	measureState(r.cfg.Peers.Snapshot(), time.Now(), set)
}

func measureState(sn *state.Snapshot, now time.Time, set func(name string, value float64, labels ...string)) {
	counts := sn.Counts()
	for state, n := range map[string]int{"waiting": counts.Pending, "backing_off": counts.BackingOff, "paused": counts.Paused, "on_nodes": counts.Live, "finished": counts.Finished} {
		set("ecs_tasks", float64(n), state)
	}
	age := time.Duration(0)
	for first := range sn.Pending() {
		age = max(0, now.Sub(state.QueuedSince(first)))
		break
	}
	set("ecs_queue_age_seconds", age.Seconds())
	set("ecs_sandboxes_unsaved", float64(unsaved(sn)))
	set("ecs_webhooks_waiting", float64(sn.DeliveryCount()))
	set("ecs_records_deleted_early", float64(deletedEarly(sn, now)))
	demand := place.DemandOf(sn, now)
	set("ecs_agents_missing", float64(demand.Agents))
	measurePools(sn.Pools(), demand, set)
	agents := map[string]int{"ready": 0, "unfit": 0, "draining": 0, "lost": 0}
	for n := range sn.Nodes() {
		switch {
		case n.Status == task.Left:
		case n.Status == task.Lost:
			agents["lost"]++
		case n.Drain || n.Status == task.Draining:
			agents["draining"]++
		case n.Unfit != "":
			agents["unfit"]++
		default:
			agents["ready"]++
		}
	}
	measureSetAside(sn, set)
	measureGPUsAndDatasets(sn, set)
	for status, n := range agents {
		set("ecs_agents", float64(n), status)
	}
}

func measurePools(pools task.Pools, demand place.Demands, set func(name string, value float64, labels ...string)) {
	for _, p := range pools {
		set("ecs_pool_machines", float64(p.Machines), p.Name)
		set("ecs_pool_machines_starting", float64(len(p.Starting)), p.Name)
		set("ecs_pool_machines_min", float64(p.Min), p.Name)
		set("ecs_pool_machines_max", float64(p.Max), p.Name)
		set("ecs_pool_machines_lacking", float64(demand.Pools[p.Name].Lacking), p.Name)
		if p.Obstacle != "" {
			set("ecs_pool_obstacle", 1, p.Name, p.Obstacle)
		}
	}
}

// measureGPUsAndDatasets uses no name of a data set as a label, because other teams may see the metrics.
func measureGPUsAndDatasets(sn *state.Snapshot, set func(name string, value float64, labels ...string)) {
	var reserved, free, withdrawn int64
	for n := range sn.Nodes() {
		if n.Status == task.Left || n.Status == task.Lost {
			continue
		}
		reserved += n.Reserved.GPUs
		free += n.Free().GPUs
		for _, d := range n.Datasets() {
			if d.Problem != "" {
				withdrawn++
			}
		}
	}
	set("ecs_gpus", float64(reserved), "reserved")
	set("ecs_gpus", float64(free), "free")
	set("ecs_datasets_withdrawn", float64(withdrawn))
}

// unsaved counts the running sandboxes whose last periodic save has failed.
func unsaved(sn *state.Snapshot) (n int) {
	for t := range sn.Live() {
		if t.SaveError != "" {
			n++
		}
	}
	return n
}

// measureSetAside reports the agents that are set aside. Metric labels have the outcome, but no image or reason, as users control those.
func measureSetAside(sn *state.Snapshot, set func(name string, value float64, labels ...string)) {
	records := make(map[[2]string]int) // two agents can have the same name
	for n := range sn.Nodes() {
		for _, s := range n.SetAside {
			if n.Status == task.Ready {
				records[[2]string{n.Name, string(s.Outcome)}]++
			}
		}
	}
	for labels, count := range records {
		set("ecs_agent_set_aside", float64(count), labels[:]...)
	}
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
