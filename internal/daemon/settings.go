package daemon

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/peterbourgon/ff/v3"
	"go.yaml.in/yaml/v3"

	"ecs/internal/text"
	"ecs/internal/text/textfile"
)

// settings reads a daemon's settings from flags, environment, its file and its cluster,
// in this order of precedence.
type settings struct {
	flags     *flag.FlagSet
	shared    func() string // returns the path of the cluster's settings; may be nil
	ignored   []string      // settings in that file that this version does not know
	foreign   map[string]string
	name      string
	envPrefix string
	config    string
	level     slog.Level
	log       LogFiles
	debugAddr string
	checkOnly bool
	version   bool
	man       bool
}

// notInFile are the flags that only make sense on the command line.
var notInFile = []string{"config", "check-config", "version", "man", "clean-engine"}

func newSettings(p Program) *settings {
	s := &settings{
		flags:   flag.NewFlagSet(p.Name, flag.ContinueOnError),
		name:    p.Name,
		shared:  p.ClusterFile,
		foreign: p.Foreign,
		// The daemon's name is part of the prefix, because ECS_KEY is a client's API key
		// and must not be used as a daemon's private key.
		envPrefix: strings.ToUpper(strings.ReplaceAll(p.Name, "-", "_")),
	}
	s.flags.SetOutput(io.Discard) // Main prints errors once
	s.flags.StringVar(&s.config, "config", "", "YAML `FILE` with settings")
	s.flags.BoolVar(&s.checkOnly, "check-config", false, "check the settings and exit")
	s.flags.BoolVar(&s.version, "version", false, "print the version and exit")
	s.flags.BoolVar(&s.man, "man", false, "print the manual page for man -l, and exit")
	s.flags.TextVar(&s.level, "log-level", slog.LevelInfo, "minimum `LEVEL` of log messages: debug, info, warn or error")
	s.log.Define(s.flags, "log", "", "`FILE` for log messages; empty: standard error, which systemd's journal keeps", usualLog())
	s.flags.StringVar(&s.debugAddr, "debug-addr", "", "loopback `HOST:PORT` for Go's profiles under /debug/pprof/; empty: none")
	p.Define(s.flags)
	s.flags.VisitAll(DescribeType)
	return s
}

// Flags returns all flags of the daemon, including those that all daemons have.
func (p Program) Flags() *flag.FlagSet { return newSettings(p).flags }

func (s *settings) parse(args []string) error {
	err := ff.Parse(s.flags, args,
		ff.WithEnvVarPrefix(s.envPrefix),
		ff.WithConfigFileFlag("config"),
		ff.WithConfigFileParser(s.parseFile))
	if err != nil {
		for name, where := range s.foreign {
			if strings.HasSuffix(err.Error(), "not defined: -"+name) { // package flag has no type for it
				return fmt.Errorf("--%s: %s", name, where)
			}
		}
		return err
	}
	if s.flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", s.flags.Arg(0))
	}
	return s.parseShared()
}

// parseFile reads the file of --config.
func (s *settings) parseFile(r io.Reader, set func(name, value string) error) error {
	return s.parseYAML(s.config, r, func(key string, value *yaml.Node, seen map[string]bool) error {
		return s.setFromFile(key, value, seen, set)
	})
}

// parseYAML reads a YAML mapping of settings to scalars or lists of scalars. It returns
// an error with the line for every key that take refuses.
func (s *settings) parseYAML(path string, r io.Reader, take func(key string, value *yaml.Node, seen map[string]bool) error) error {
	var doc yaml.Node
	file, err := io.ReadAll(r)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	data, err := textfile.Decode(file)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	// Text from web pages and word processors has no-break spaces, which YAML takes for letters.
	data = bytes.ReplaceAll(data, []byte("\u00a0"), []byte(" "))
	if err := yaml.NewDecoder(bytes.NewReader(data)).Decode(&doc); err != nil {
		if errors.Is(err, io.EOF) {
			return nil // an empty file sets nothing
		}
		return fmt.Errorf("read %s: %w", path, err)
	}
	top := doc.Content[0]
	if top.Kind != yaml.MappingNode {
		return fmt.Errorf("%s:%d: want `setting: value` lines", path, top.Line)
	}
	var faults []error
	seen := map[string]bool{}
	for i := 0; i < len(top.Content); i += 2 {
		key, value := top.Content[i], top.Content[i+1]
		if err := take(key.Value, value, seen); err != nil {
			faults = append(faults, fmt.Errorf("%s:%d: %w", path, key.Line, err))
		}
	}
	return errors.Join(faults...)
}

func (s *settings) unknown(name string) bool {
	return s.flags.Lookup(name) == nil || slices.Contains(notInFile, name)
}

func (s *settings) setFromFile(key string, value *yaml.Node, seen map[string]bool, set func(name, value string) error) error {
	name := strings.ReplaceAll(key, "_", "-")
	if where, foreign := s.foreign[name]; foreign {
		return fmt.Errorf("setting %q: %s", key, where)
	}
	if s.unknown(name) {
		return fmt.Errorf("unknown setting %q%s", key, s.meant(name))
	}
	if seen[name] {
		return fmt.Errorf("setting %q is given twice", key)
	}
	seen[name] = true
	values := []*yaml.Node{value}
	if _, list := s.flags.Lookup(name).Value.(*List); list && value.Kind == yaml.MappingNode {
		return fmt.Errorf("setting %q takes a list, such as [a, b] or [a=1, b=2], not a mapping", key)
	}
	if value.Kind == yaml.SequenceNode {
		list, ok := s.flags.Lookup(name).Value.(*List)
		if !ok {
			return fmt.Errorf("setting %q takes one value, not a list", key)
		}
		if *list == nil {
			*list = List{} // an empty list differs from a missing setting
		}
		values = value.Content
	}
	var given []string
	for _, v := range values {
		if v.Kind != yaml.ScalarNode {
			return fmt.Errorf("setting %q takes a plain value", key)
		}
		if v.Tag != "!!null" {
			given = append(given, v.Value)
		}
	}
	if len(given) == 0 {
		return nil
	}
	if err := set(name, strings.Join(given, ",")); err != nil {
		return fmt.Errorf("setting %q: %w", key, errors.Unwrap(err))
	}
	return nil
}

// meant returns a hint with the most similar setting.
func (s *settings) meant(name string) string {
	var names []string
	s.flags.VisitAll(func(f *flag.Flag) {
		if !slices.Contains(notInFile, f.Name) {
			names = append(names, f.Name)
		}
	})
	best := text.Similar(name, names)
	if best == "" {
		return ""
	}
	return fmt.Sprintf(", did you mean %q?", strings.ReplaceAll(best, "-", "_"))
}

func (s *settings) help(w io.Writer) {
	fmt.Fprintf(w, "Usage: %s [--setting value ...]\n\n"+
		"Every setting is also an environment variable %s_SETTING and a key in the file of\n"+
		"--config. A flag overrides the variable, and the variable overrides the file.\n\n", s.name, s.envPrefix)
	s.flags.VisitAll(func(f *flag.Flag) {
		value, usage := flag.UnquoteUsage(f)
		fmt.Fprintf(w, "  --%s %s\n      %s", f.Name, value, usage)
		if hasDefault(f) {
			fmt.Fprintf(w, " (default %s)", f.DefValue)
		}
		fmt.Fprintln(w)
	})
}

// hasDefault reports whether a flag's default should be printed.
func hasDefault(f *flag.Flag) bool {
	return f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0"
}

// parseShared reads the cluster's settings that are not set on this machine. Unknown
// settings are ignored, because a newer version may have written the file.
func (s *settings) parseShared() error {
	if s.shared == nil {
		return nil
	}
	path := s.shared()
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the cluster's settings: %w", err)
	}
	defer f.Close()
	own := map[string]bool{}
	s.flags.Visit(func(f *flag.Flag) { own[f.Name] = true })
	return s.parseYAML(path, f, func(key string, value *yaml.Node, seen map[string]bool) error {
		name := strings.ReplaceAll(key, "_", "-")
		if s.unknown(name) {
			s.ignored = append(s.ignored, fmt.Sprintf("%s: this version has no setting %q", path, key))
			return nil
		}
		return s.setFromFile(key, value, seen, func(name, text string) error {
			if own[name] {
				return nil
			}
			if err := s.flags.Set(name, text); err != nil {
				return fmt.Errorf("%q: %w", text, err)
			}
			return nil
		})
	})
}
