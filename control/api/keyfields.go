package api

import (
	"slices"
	"strings"
	"time"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// keyFields reads the members of a key that can be changed later.
func (p *parser) keyFields(o *strictjson.Fields) access.Key {
	var k access.Key
	k.Limits = access.Limits{Rate: keyLimit(o, access.FieldRate), Concurrency: keyLimit(o, access.FieldConcurrency), Quota: keyLimit(o, access.FieldQuota)}
	running, _ := o.Count(access.FieldRunning, 0, access.MaxLimit)
	weight, _ := o.Count(access.FieldWeight, 0, access.MaxWeight)
	k.Ceilings = access.Ceilings{
		Running: int(running), Weight: int(weight),
		MilliCPU: o.CPU(access.FieldCPU, 0, maxMilliCPU), Memory: o.Size(access.FieldMemory, 0, maxMemory),
		Run:      o.Duration(access.FieldRun, 0, task.MaxTimeout),
		Networks: names(o, access.FieldNetworks), Registries: names(o, access.FieldRegistries),
	}
	c := &k.Ceilings
	if c.Memory > 0 && c.Memory < task.MinMemory {
		o.Faults.Add(o.At(access.FieldMemory), "", "must be at least %s, which a task needs, or 0 for no limit", api.Size(task.MinMemory))
	}
	if c.Run > 0 && c.Run < time.Second {
		o.Faults.Add(o.At(access.FieldRun), "", "must be at least 1s, or 0s for no limit")
	}
	if asked := names(o, access.FieldCapabilities); asked != nil {
		c.Capabilities = append([]string{}, capabilities(o.Faults, o.At(access.FieldCapabilities), asked, p.capAdd)...)
	}
	for i, name := range c.Networks {
		if name != string(task.NetworkNone) && name != string(task.NetworkEgress) {
			o.Faults.Add(at(o.At(access.FieldNetworks), i), "", `must be "none" or "egress"`)
		}
	}
	if c.Networks != nil {
		c.Networks = append(c.Networks, string(task.NetworkNone)) // which every task may have
		slices.Sort(c.Networks)
		c.Networks = slices.Compact(c.Networks)
	}
	if c.Registries != nil && len(c.Registries) == 0 {
		o.Faults.Add(o.At(access.FieldRegistries), "", "must not be empty, or the key could run nothing; null allows all")
	}
	for i, text := range c.Registries {
		entry, err := ParseRegistry(text)
		if err != nil {
			o.Faults.Add(at(o.At(access.FieldRegistries), i), "", "%v", err)
		}
		c.Registries[i] = entry
	}
	return k
}

// maxListItem is the maximum length of an item in a list of a key, in bytes.
const maxListItem = 512

// names reads a list of a key. An empty one differs from an absent one.
func names(o *strictjson.Fields, name string) []string {
	list := o.Texts(name)
	if len(list) > access.MaxNames {
		o.Faults.Add(o.At(name), "", "must have at most %d items", access.MaxNames)
		return nil
	}
	for i, text := range list {
		if len(text) > maxListItem || strings.TrimSpace(text) == "" {
			o.Faults.Add(at(o.At(name), i), "", "must have 1 to %d bytes", maxListItem)
		}
	}
	return list
}

// keyChange parses the body of PATCH /v2/keys/{id}, a JSON merge patch (RFC 7396): what is absent stays
// as it is, and null restores the default. It returns the names of the changed fields.
func (p *parser) keyChange(body []byte) (k access.Key, fields []string, err error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return k, nil, f.Err()
	}
	o := strictjson.FieldsOf(root, f)
	for _, name := range []string{"id", "name", "role", "team"} {
		if v := o.Take(name); v != nil {
			f.Add(v.Pointer, "", "can't be changed; create another key and revoke this one")
		}
	}
	k = p.keyFields(o)
	o.Done()
	for _, m := range o.Members {
		fields = append(fields, m.Name)
	}
	if len(fields) == 0 {
		f.Add("", "", "must have at least one member to change")
	}
	return k, fields, f.Err()
}

func renderCeilings(c *access.Ceilings) *api.Ceilings {
	if c.None() {
		return nil
	}
	return &api.Ceilings{MaxRunning: c.Running, MaxCPU: api.CPU(c.MilliCPU), MaxMemory: api.Size(c.Memory), MaxRun: api.Duration(c.Run),
		Networks: c.Networks, Registries: c.Registries, Capabilities: c.Capabilities, Weight: c.Weight}
}
