package simulation

import "strconv"

// Admin is the API key that has the role admin.
const Admin = "admin"

// localSettings returns what the file of a control node would set. Callers have no limits but KeyQuota.
func (c *Cluster) localSettings() map[string]string {
	given := map[string]string{
		"compare_interval": c.opts.Compare.String(), "upgrade_finalize_after": FinalizeAfter.String(), "key_quota": strconv.Itoa(c.opts.KeyQuota),
		"key_rate": "0", "key_concurrency": "0", "address_rate": "0", "address_concurrency": "0", "docs_rate": "0", "docs_concurrency": "0",
	}
	if c.opts.MaxFinished > 0 {
		given["max_finished"] = strconv.Itoa(c.opts.MaxFinished)
	}
	if c.opts.Store != nil {
		given["object_store"] = "memory://"
	}
	return given
}
