package main

import (
	"errors"
	"flag"
	"fmt"

	"ecs/control/api/codec"
	"ecs/control/api/limit"
	"ecs/internal/access"
	"ecs/internal/daemon"
)

// limitFlag is a setting that limits callers.
type limitFlag struct {
	name  string
	value *int
	usage string
}

func (o *options) limitFlags() []limitFlag {
	l := &o.limits
	return []limitFlag{
		{"key-rate", &l.KeyRate, "`N` requests per second with one API key at this node; 0: no limit. Keys created with ecsctl may have their own limits"},
		{"key-concurrency", &l.KeyConcurrency, "`N` concurrent requests with one key at this node, including long polls; 0: no limit"},
		{"key-quota", &l.KeyQuota, "`N` tasks of one key that may wait for a node; 0: no limit"},
		{"address-rate", &l.AddressRate, "`N` requests per second without a valid key from one address (IPv6: one /64); 0: no limit"},
		{"address-concurrency", &l.AddressConcurrency, "`N` concurrent requests without a valid key from one address at this node; 0: no limit"},
		{"docs-rate", &l.DocsRate, "`N` requests per second from one address to pages that need no key; 0: no limit"},
		{"docs-concurrency", &l.DocsConcurrency, "`N` concurrent requests from one address to pages that need no key; 0: no limit"},
	}
}

func (o *options) defineLimits(fs *flag.FlagSet) {
	o.limits = limit.DefaultLimits()
	for _, f := range o.limitFlags() {
		fs.IntVar(f.value, f.name, *f.value, f.usage)
	}
}

func (o *options) checkLimits() error {
	var faults []error
	for _, f := range o.limitFlags() {
		if *f.value < 0 || *f.value > access.MaxLimit {
			faults = append(faults, fmt.Errorf("--%s %d: want 0 to %d", f.name, *f.value, access.MaxLimit))
		}
	}
	return errors.Join(faults...)
}

// registryOptions are the settings for the registries of images.
type registryOptions struct {
	given      daemon.List
	standard   string
	registries codec.Registries // set by checkRegistries
}

func (o *registryOptions) define(fs *flag.FlagSet) {
	fs.Var(&o.given, "registries", "`REGISTRIES` from which tasks of all keys may run images, as HOST[:PORT][/PATH], such as 127.0.0.1:5000,registry.example.com/team; docker.io: Docker Hub; default: all")
	fs.StringVar(&o.standard, "default-registry", "", "`REGISTRY` that --registries and those of a key mean by an image without one in its name: the agents' --default-registry (default docker.io)")
}

// checkRegistries parses the settings.
func (o *registryOptions) checkRegistries() error {
	var faults []error
	parse := func(name, text string) string {
		entry, err := codec.ParseRegistry(text)
		if err != nil {
			faults = append(faults, fmt.Errorf("--%s %s: %w", name, text, err))
		}
		return entry
	}
	o.registries = codec.Registries{}
	for _, text := range o.given {
		o.registries.Allowed = append(o.registries.Allowed, parse("registries", text))
	}
	if o.standard != "" {
		o.registries.Default = parse("default-registry", o.standard)
	}
	return errors.Join(faults...)
}
