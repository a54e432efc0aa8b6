package measure

import (
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
)

// Source reports values that are looked up when somebody reads the metrics. It calls set
// with the name of a gauge in Definitions and the values of its labels in their order. It
// may be called concurrently.
type Source func(set func(name string, value float64, labels ...string))

// Observe adds a source to the exported metrics.
func (m *Metrics) Observe(s Source) { m.registry.MustRegister(observed{s}) }

// observed makes a Source a collector. It describes nothing in advance, so the registry
// checks its values at each collection.
type observed struct{ source Source }

// Describe implements prometheus.Collector.
func (o observed) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (o observed) Collect(into chan<- prometheus.Metric) {
	known := make(map[string]Definition)
	for _, d := range Definitions() {
		known[d.Name] = d
	}
	o.source(func(name string, value float64, labels ...string) {
		d, ok := known[name]
		desc := prometheus.NewDesc(name, d.Help, d.Labels, nil)
		if !ok || d.Kind != Gauge || d.key != "" {
			into <- prometheus.NewInvalidMetric(desc, fmt.Errorf("%s is not defined as a gauge of a source", name))
			return
		}
		m, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, value, labels...)
		if err != nil {
			m = prometheus.NewInvalidMetric(desc, err)
		}
		into <- m
	})
}

// Node returns a source for what every node has: its version, and the disks with the directories that it needs.
func Node(version string, dirs func() []string) Source {
	return func(set func(string, float64, ...string)) {
		set("ecs_build_info", 1, version)
		var seen []unix.Stat_t
		for _, dir := range dirs() {
			var file unix.Stat_t
			var disk unix.Statfs_t
			if unix.Stat(dir, &file) != nil || unix.Statfs(dir, &disk) != nil || slices.ContainsFunc(seen, func(s unix.Stat_t) bool { return s.Dev == file.Dev }) {
				continue
			}
			seen = append(seen, file)
			set("ecs_disk_free_bytes", float64(disk.Bavail)*float64(disk.Bsize), dir)
			usable := disk.Blocks - disk.Bfree + disk.Bavail // without what only root may use
			set("ecs_disk_size_bytes", float64(usable)*float64(disk.Bsize), dir)
			if disk.Files > 0 {
				set("ecs_disk_free_inodes", float64(disk.Ffree), dir)
				set("ecs_disk_size_inodes", float64(disk.Files), dir)
			}
		}
	}
}
