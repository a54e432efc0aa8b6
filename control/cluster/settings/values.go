package settings

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"ecs/control/cluster/compare"
	"ecs/control/cluster/upgrade"
	"ecs/control/codec"
	"ecs/control/limit"
	"ecs/control/limit/room"
	"ecs/control/store/backups"
	"ecs/control/store/images"
	"ecs/internal/access"
	"ecs/internal/backupfile"
	"ecs/internal/daemon"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// leastMaxResult is the minimum of --max-result and --max-default-pauses. A smaller value has probably lost its unit.
const leastMaxResult = 1 << 20

// Values are the settings of the cluster that package control applies. Define says what each one means.
type Values struct {
	Policy
	HtpasswdRole                   daemon.Choice
	AuditLog                       daemon.LogFiles
	WebhookPause                   bool
	MaxFinished                    int
	ObjectStore                    string
	MaxResult                      daemon.Bytes
	Backups                        backups.Policy
	FinalizeAfter, CompareInterval time.Duration

	// Check parses these into the Policy.
	registries, proxies, webhookAllow daemon.List
	defaultRegistry, portDomain       string
}

// Define declares the settings as flags, and gives them their defaults.
func (v *Values) Define(fs *flag.FlagSet) {
	*v = Values{MaxResult: task.DefaultMaxResult, Policy: Policy{Limits: limit.DefaultLimits()},
		HtpasswdRole: daemon.Choice{Value: string(access.Run), Allowed: []string{string(access.Run), string(access.Operate), string(access.Admin)}}}
	for _, f := range v.limitFlags() {
		fs.IntVar(f.value, f.name, *f.value, f.usage)
	}
	e2b := DefaultE2B()
	fs.Var(&v.registries, "registries", "`REGISTRIES` from which tasks of all keys may run images, as HOST[:PORT][/PATH], such as 127.0.0.1:5000,registry.example.com/team; docker.io: Docker Hub; default: all")
	fs.StringVar(&v.defaultRegistry, "default-registry", "", "`REGISTRY` to assume for an image name without one, when it is checked against the allowed registries; set it to the agents' --default-registry (default docker.io)")
	fs.Var(&v.proxies, "trusted-proxies", "`ADDRESSES` or prefixes of trusted proxies: the last other hop in their X-Forwarded-For is used as the client's address for limits and the audit log, and X-Forwarded-Proto as its protocol; default: none")
	fs.Var(&v.webhookAllow, "webhook-allow", "`ADDRESSES` or prefixes that the webhooks of all keys may call although they are not public, such as 10.1.2.0/24; default: none")
	fs.BoolVar(&v.WebhookPause, "webhook-pause", false, "call no webhooks; their deliveries wait")
	fs.StringVar(&v.E2B.Image, "e2b-image", e2b.Image, "`IMAGE` of the template base, which E2B's clients use unless they name another")
	fs.StringVar(&v.E2B.CodeImage, "e2b-code-image", e2b.CodeImage, "`IMAGE` of the template code-interpreter-v1, which E2B's code interpreter uses unless its caller names another; it needs Python")
	fs.StringVar(&v.E2B.CodeMemory, "e2b-code-memory", e2b.CodeMemory, "`SIZE` of the memory of each sandbox of the template code-interpreter-v1; less if the quota of its key is lower")
	fs.StringVar(&v.E2B.Isolation, "e2b-isolation", e2b.Isolation, "`ISOLATION` of the sandboxes of E2B's clients: default, or gvisor for code that nobody trusts")
	fs.StringVar(&v.E2B.Memory, "e2b-memory", e2b.Memory, "`SIZE` of the memory of each sandbox of E2B's clients; less if the quota of its key is lower")
	fs.DurationVar(&v.E2B.SaveEvery, "e2b-save-every", e2b.SaveEvery, "`DURATION` between two saves of each new sandbox of E2B's clients, if the cluster has an object store; 0: running sandboxes are not saved")
	fs.StringVar(&v.E2B.CPUs, "e2b-cpus", e2b.CPUs, "`N` processors that each sandbox of E2B's clients may use at most")
	fs.StringVar(&v.E2B.CPUReservation, "e2b-cpu-reservation", e2b.CPUReservation, "`N` processors that each sandbox of E2B's clients reserves, such as 0.25 or 1m")
	fs.StringVar(&v.E2B.MemoryReservation, "e2b-memory-reservation", "", "`SIZE` of the memory that each sandbox of E2B's clients reserves, which needs --overbook-memory; empty: all of --e2b-memory")
	fs.BoolVar(&v.E2B.HostLists, "e2b-host-lists", false, "start every sandbox of E2B's clients with an egress allowlist, so that updateNetwork can change it; such sandboxes have only TCP, and need nodes that can enforce allowlists")
	fs.BoolVar(&v.E2B.SudoUser, "e2b-sudo-user", true, "make new sandboxes of E2B's clients behave as E2B's do: base runs as user in /home/user, that user may use sudo, and file calls can write anywhere")
	fs.BoolVar(&v.OverbookMemory, "overbook-memory", false, "let tasks reserve less memory than their limit; when a node runs short, the task that is furthest above its reservation loses a process")
	fs.StringVar(&v.portDomain, "port-domain", portdomain.Local, "`DOMAIN` whose subdomains are the HTTP addresses of the ports of tasks, with :PORT if browsers use another port than the API's clients; it needs wildcard DNS and a wildcard certificate")
	fs.BoolVar(&v.Ports.AllowPublic, "allow-public-ports", false, "let tasks have ports that anybody can open without a link; E2B's clients ask for that with allowPublicTraffic, which opens all ports of a sandbox")
	fs.Var(&v.HtpasswdRole, "htpasswd-role", "`ROLE` of the keys in the htpasswd file: run (their own tasks), operate (all tasks) or admin")
	fs.DurationVar(&v.MaxKeyLife, "max-key-life", 0, "longest `DURATION` for which an API key can be created or extended, "+
		"and the life of a new key without --expires; existing keys keep their expiry; 0: no limit")
	fs.IntVar(&v.MaxFinished, "max-finished", 0, "`N` results of tasks that the cluster keeps for their retention, and as many of items "+
		"without an object store; beyond it, new work of the owners with the most results is refused; "+
		"0: about 85,000 for each GiB of the control node's memory, but from 100,000 to 1,000,000")
	fs.StringVar(&v.ObjectStore, "object-store", "", "`URL` of the store that keeps output and files when their agent is gone: gs://BUCKET/PREFIX, s3://BUCKET/PREFIX?endpoint=URL&region=REGION or file:///DIRECTORY, where the prefix and the options may be left out; empty: they stay on the agents")
	fs.Var(&v.MaxResult, "max-result", "maximum `SIZE` that a task may keep in the object store of each stream, and of its files")
	v.MaxDefaultPauses = images.DefaultUnaskedBytes
	fs.Var(&v.MaxDefaultPauses, "max-default-pauses", "maximum `SIZE` of all sandboxes that were paused by default, "+
		"which no quota counts; a team or key gets at most half of it, and at most its quota on stored bytes")
	fs.StringVar(&v.Backups.Key, "backup-key", "", "public `KEY` for which the cluster encrypts the backups that it writes into its object store, as ecsctl cluster backup enable sets it; empty: it writes none")
	fs.DurationVar(&v.Backups.Interval, "backup-interval", backups.DefaultInterval, "`DURATION` between two backups into the object store")
	fs.IntVar(&v.Backups.Days, "backup-days", backups.DefaultDays, "`N` days of which the first backup is kept, beside the newest 24 backups; the layers that a backup to a file needs stay for as many days")
	fs.DurationVar(&v.FinalizeAfter, "upgrade-finalize-after", upgrade.DefaultFinalizeAfter, "`DURATION` for which all control nodes must run a new version before the cluster switches to its log version, after which you cannot downgrade; 0: switch only with ecsctl cluster upgrade finalize")
	fs.DurationVar(&v.CompareInterval, "compare-interval", compare.DefaultInterval, "`DURATION` between the leader's checks that all control nodes have the same state; 0: no checks")
	fs.BoolVar(&v.AuditArgv, "audit-argv", false, "write command lines to the audit log as text instead of hashes; they may contain secrets")
	v.Identity.Define(fs)
	v.AuditLog.Define(fs, "audit-log", defaultAuditPath(), "`FILE` for the audit log, as JSON lines; empty: none. "+
		"The service of the package and the container image have the default "+logsDir+"/"+auditName, usualAuditLog())
}

// limitFlag is a setting that limits callers.
type limitFlag struct {
	name  string
	value *int
	usage string
}

func (v *Values) limitFlags() []limitFlag {
	l := &v.Limits
	return []limitFlag{
		{"key-rate", &l.KeyRate, "`N` requests per second with one API key at this node; 0: no limit. Keys created with ecsctl may have their own limits"},
		{"key-concurrency", &l.KeyConcurrency, "`N` concurrent requests with one key at this node, including long polls; 0: no limit"},
		{"key-quota", &l.KeyQuota, "`N` tasks of one key that may wait for a node (its queue quota); 0: no limit"},
		{"address-rate", &l.AddressRate, "`N` requests per second without a valid key from one address (IPv6: one /64); 0: no limit"},
		{"address-concurrency", &l.AddressConcurrency, "`N` concurrent requests without a valid key from one address at this node; 0: no limit"},
		{"port-rate", &l.PortRate, "`N` requests per second at this node to the HTTP addresses of the tasks of one key or team, and as many to their public ports; 0: no limit"},
		{"docs-rate", &l.DocsRate, "`N` requests per second from one address to pages that need no key; 0: no limit"},
		{"docs-concurrency", &l.DocsConcurrency, "`N` concurrent requests from one address to pages that need no key; 0: no limit"},
	}
}

// usualAuditLog are the default limits of the audit log. Auditors commonly ask for the
// records of a year.
func usualAuditLog() telemetry.Keep {
	return telemetry.Keep{Bytes: 4 << 30, Files: 64, Age: 400 * 24 * time.Hour}
}

// Check completes the values after their flags were set, and returns all their faults. It does no I/O.
func (v *Values) Check() error {
	faults := []error{v.AuditLog.Check(), v.checkRegistries(), v.checkBackups(), v.Identity.Check()}
	for _, f := range v.limitFlags() {
		if *f.value < 0 || *f.value > access.MaxLimit {
			faults = append(faults, fmt.Errorf("--%s %d: want 0 to %d", f.name, *f.value, access.MaxLimit))
		}
	}
	if v.MaxFinished < 0 {
		faults = append(faults, fmt.Errorf("--max-finished %d: want 1 or more, or 0 for the default", v.MaxFinished))
	}
	if v.MaxDefaultPauses < leastMaxResult {
		faults = append(faults, fmt.Errorf("--max-default-pauses %d: want 1MiB or more", v.MaxDefaultPauses))
	}
	if v.CompareInterval != 0 && v.CompareInterval < time.Second {
		faults = append(faults, fmt.Errorf("--compare-interval %s: want 1s or more, or 0 for no checks", v.CompareInterval))
	}
	if v.MaxKeyLife != 0 && (v.MaxKeyLife < time.Hour || v.MaxKeyLife > access.MaxLife) {
		faults = append(faults, fmt.Errorf("--max-key-life %s: want 1h to 36500d, or 0 for no limit", v.MaxKeyLife))
	}
	if v.FinalizeAfter < 0 {
		faults = append(faults, fmt.Errorf("--upgrade-finalize-after %s: must not be negative", v.FinalizeAfter))
	}
	if most := daemon.Bytes(task.MaxResult); v.MaxResult < leastMaxResult || v.MaxResult > most {
		faults = append(faults, fmt.Errorf("--max-result: want a size from 1MiB to %s, such as 100GiB", most.String()))
	}
	_, err := v.E2B.Request(v.E2B.Image, nil, nil)
	if err != nil {
		faults = append(faults, fmt.Errorf("--e2b-image, --e2b-isolation, --e2b-memory, --e2b-cpus, --e2b-memory-reservation and --e2b-cpu-reservation do not describe a valid task: %w", err))
	} else if _, err := v.E2B.ForCode().Request(v.E2B.CodeImage, nil, nil); err != nil {
		faults = append(faults, fmt.Errorf("--e2b-code-image and --e2b-code-memory do not describe a valid task: %w", err))
	}
	if v.E2B.MemoryReservation != "" && !v.OverbookMemory {
		faults = append(faults, errors.New("--e2b-memory-reservation needs --overbook-memory=true: set both or neither"))
	}
	if v.Ports.Domain, err = portdomain.Parse(v.portDomain); err != nil {
		faults = append(faults, fmt.Errorf("--port-domain: %w", err))
	}
	if every := v.E2B.SaveEvery; every != 0 && (every < task.MinSaveEvery || every > task.MaxTimeout) {
		faults = append(faults, fmt.Errorf("--e2b-save-every %s: want %s to %s, or 0 for no saves", every, task.MinSaveEvery, task.MaxTimeout))
	}
	if v.Proxies, err = parsePrefixes(v.proxies); err != nil {
		faults = append(faults, fmt.Errorf("--trusted-proxies: want addresses, or prefixes such as 10.0.0.0/8: %w", err))
	}
	if v.WebhookGuard.Allowed, err = parsePrefixes(v.webhookAllow); err != nil {
		faults = append(faults, fmt.Errorf("--webhook-allow: want addresses, or prefixes such as 10.1.2.0/24: %w", err))
	}
	return errors.Join(faults...)
}

func (v *Values) checkBackups() error {
	const mostDays = 400
	var faults []error
	if err := backupfile.CheckPublicKey(v.Backups.Key); err != nil && v.Backups.Key != "" {
		faults = append(faults, fmt.Errorf("--backup-key: %w", err))
	}
	if v.Backups.Interval < time.Minute || v.Backups.Interval > 24*time.Hour {
		faults = append(faults, fmt.Errorf("--backup-interval %s: want 1m to 24h; to make no backups, unset --backup-key", v.Backups.Interval))
	}
	if v.Backups.Days < 1 || v.Backups.Days > mostDays {
		faults = append(faults, fmt.Errorf("--backup-days %d: want 1 to %d", v.Backups.Days, mostDays))
	}
	return errors.Join(faults...)
}

func (v *Values) checkRegistries() error {
	var faults []error
	parse := func(name, text string) string {
		entry, err := codec.ParseRegistry(text)
		if err != nil {
			faults = append(faults, fmt.Errorf("--%s %s: %w", name, text, err))
		}
		return entry
	}
	v.Registries = codec.Registries{}
	for _, text := range v.registries {
		v.Registries.Allowed = append(v.Registries.Allowed, parse("registries", text))
	}
	if v.defaultRegistry != "" {
		v.Registries.Default = parse("default-registry", v.defaultRegistry)
	}
	return errors.Join(faults...)
}

var flagInMessage = regexp.MustCompile(`--[a-z][a-z0-9-]*`)

// parse parses settings by name, and ignores names that Values does not define. The returned map has the canonical text (see textOf) of
// every setting in Values, including the defaults.
func parse(given map[string]string) (v *Values, texts map[string]string, err error) {
	v, fs := new(Values), flag.NewFlagSet("", flag.ContinueOnError)
	v.Define(fs)
	fs.VisitAll(daemon.DescribeType)
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if fs.Lookup(FlagName(name)) == nil {
			continue
		}
		if err := fs.Set(FlagName(name), given[name]); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := v.Check(); err != nil {
		text := flagInMessage.ReplaceAllStringFunc(err.Error(), func(flag string) string { return fileName(flag[2:]) })
		return nil, nil, errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	texts = make(map[string]string)
	fs.VisitAll(func(f *flag.Flag) { texts[fileName(f.Name)] = textOf(f) })
	return v, texts, nil
}

// parsePrefixes parses IP addresses and prefixes, such as 10.0.0.2 and 35.191.0.0/16.
func parsePrefixes(list []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, text := range list {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			var addr netip.Addr
			if addr, err = netip.ParseAddr(text); err == nil {
				prefix = netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
			}
		}
		if err != nil {
			return nil, err
		}
		all = append(all, prefix.Masked())
	}
	return all, nil
}

// RecordLimit returns MaxFinished, or its default on this machine.
func (v *Values) RecordLimit() int {
	if v.MaxFinished == 0 {
		return room.DefaultMaxFinished()
	}
	return v.MaxFinished
}
