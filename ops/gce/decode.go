package gce

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"ecs/internal/lazy"
	"ecs/internal/text"
	"ecs/internal/text/textfile"
)

// obsolete are keys of the earlier service that no longer apply, and why.
var obsolete = map[string]string{
	"dh_parameter":             "the key exchange uses elliptic curves only",
	"new_relic_license_key":    "metrics are served for Prometheus at /metrics of every control node",
	"ecs_docker_image_version": "ECS is installed from packages; see --packages",
}

// remark matches the unknown keys that are no misspelling. JSON has no comments, so people write notes or disable a
// setting in this way.
var remark = lazy.Regexp(`^[_#/]|^notes?$`)

// keys returns where the value of each key belongs.
func (d *Deployment) keys() map[string]any {
	p := &d.Public
	return map[string]any{
		"name": &d.Name, "project": &d.Project, "region": &d.Region, "zones": &d.Zones,
		"number_of_nodes": &d.Nodes, "control_nodes": &d.ControlNodes,
		"machine_type": &d.MachineType, "image": &d.Image, "spot": &d.Spot, "external_addresses": &d.externalAddresses,
		"subnetwork": &d.Subnetwork, "internal": &d.Access.Internal, "allow_from": &d.Access.AllowFrom,
		"disk_size_gb": (*gigabytes)(&d.DiskGB), "runtime": &d.Runtime, "artifact_registry": &d.ArtifactRegistry,
		"egress_allow": &d.EgressAllow, "egress_deny": &d.EgressDeny, "local_images": &d.LocalImages,
		"api_domain": &p.APIDomain, "api_cert": &p.APICert, "api_key": &p.APIKey,
		"docs_domain": &p.DocsDomain, "docs_cert": &p.DocsCert, "docs_key": &p.DocsKey,
		"port_domain": &p.PortDomain, "port_cert": &p.PortCert, "port_key": &p.PortKey,
		"gvisor": &d.Setup.GVisor, "setup_script": &d.Setup.Script, keyPools: &d.listed,
		"api_credentials": &p.Credentials, "sf_api_token": &p.SignalFxToken, "sf_realm": &p.SignalFxRealm,
		"tls_versions": &p.TLSVersions, "tls_ciphers": &p.TLSCiphers,
		"api_rate_limiting": map[string]any{"per_ip": p.PerAddress.keys(), "per_key": p.PerKey.keys()},
	}
}

func (l *CallerLimits) keys() map[string]any {
	return map[string]any{"conn_limit": &l.Connections, "rate_limit": (*rate)(&l.Rate)}
}

// rate is a number of requests a second, such as 10r/s.
type rate *int

// gigabytes is the size of a disk, such as 200 or 200GB.
type gigabytes int

// decode reads the file.
func (d *Deployment) decode(data []byte) error {
	plain, err := textfile.Decode(data)
	if err != nil {
		return err
	}
	ending := strings.ToLower(filepath.Ext(d.Path))
	isYAML := (ending == ".yaml" || ending == ".yml") && !json.Valid(plain)
	if isYAML {
		if plain, err = yamlToJSON(plain); err != nil {
			return err
		}
	}
	var whole any
	if err := json.Unmarshal(plain, &whole); err != nil {
		return syntax(plain, err)
	}
	if _, ok := whole.(map[string]any); !ok {
		return errors.New(`want an object such as {"project": "my-project", "region": "europe-west1"}`)
	}
	r := &reader{warn: d.warn, text: plain, yaml: isYAML}
	err = r.object(plain, 0, "", d.keys())
	d.misspelled, d.ignored = r.misspelled, r.ignored
	return err
}

// syntax returns the error with its line.
func syntax(text []byte, err error) error {
	bad := new(json.SyntaxError)
	if !errors.As(err, &bad) {
		return err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return errors.New("the file is empty")
	}
	hint := ""
	if at := int(bad.Offset) - 1; at > 0 && at < len(text) && (text[at] == '}' || text[at] == ']') && bytes.HasSuffix(bytes.TrimSpace(text[:at]), []byte(",")) {
		hint = " (remove the comma before it)"
	}
	return fmt.Errorf("line %d: %w%s", lineAt(text, int(bad.Offset)), err, hint)
}

func lineAt(text []byte, offset int) int {
	return 1 + bytes.Count(text[:min(offset, len(text))], []byte("\n"))
}

// reader reads valid JSON and knows the lines of its keys.
type reader struct {
	warn       func(format string, args ...any)
	text       []byte
	misspelled []error  // see Deployment.misspelled
	ignored    []string // see Deployment.ignored
	strict     bool     // an unknown key is an error
	yaml       bool     // the text was YAML, in which an empty value is null
}

// object reads an object that begins at the given offset of the file. Keys of other
// objects than the outermost have the prefix within.
func (r *reader) object(data []byte, start int, within string, keys map[string]any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return fmt.Errorf("line %d: %s: want an object in braces", lineAt(r.text, start), strings.TrimSuffix(within, "."))
	}
	var faults []error
	seen := map[string]bool{}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string) // keys of valid JSON are strings
		at := start + int(d.InputOffset())
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return err
		}
		below, nested := keys[key].(map[string]any)
		list, isPools := keys[key].(*pools)
		sets, isDatasets := keys[key].(*datasets)
		begins := start + int(d.InputOffset()) - len(value)
		switch {
		case seen[key]:
			err = errors.New("the key is given twice")
		case nested && string(value) != "null":
			// Its errors have their own lines.
			faults = append(faults, r.object(value, begins, within+key+".", below))
		case isPools:
			faults = append(faults, r.pools(value, begins, list))
		case isDatasets && string(value) != "null":
			faults = append(faults, r.datasets(value, begins, within+key, sets))
		default:
			err = r.value(key, value, lineAt(r.text, at), within, keys)
		}
		seen[key] = true
		if err != nil {
			faults = append(faults, fmt.Errorf("line %d: %s%s: %w", lineAt(r.text, at), within, key, err))
		}
	}
	return errors.Join(faults...)
}

func (r *reader) value(key string, value json.RawMessage, line int, within string, keys map[string]any) error {
	target, known := keys[key]
	if !known && r.strict {
		return refuseKey(key, keys)
	}
	if !known {
		r.unknown(key, within, line, keys)
		return nil
	}
	empty := string(value) == `""` || r.yaml && string(value) == "null"
	if key == "allow_from" && empty { // an unset variable of a template must not open the cluster
		value = []byte("[]")
	}
	if string(value) == "null" || string(value) == `""` {
		return nil
	}
	return assign(target, value)
}

// unknown warns of a key that has no effect.
func (r *reader) unknown(key, within string, line int, keys map[string]any) {
	if why, old := obsolete[key]; old && within == "" {
		r.warn("line %d: %s no longer applies and is ignored: %s", line, key, why)
		return
	}
	if within == "" {
		r.ignored = append(r.ignored, key)
	}
	hint := ""
	meant := text.Similar(strings.ToLower(key), slices.Sorted(maps.Keys(keys)))
	if within == "" && slices.Contains([]string{"subnet", "network", "vpc"}, key) {
		meant = "subnetwork"
	}
	if meant != "" && !remark().MatchString(key) {
		hint = fmt.Sprintf("; did you mean %s?", meant)
		r.misspelled = append(r.misspelled, fmt.Errorf("the key %s%s in line %d is unknown%s "+
			"Correct it, or write _%[2]s if it is meant to have no effect", within, key, line, hint))
	}
	r.warn("line %d: the unknown key %s%s is ignored%s", line, within, key, hint)
}

// assign stores a JSON value. Numbers and true may be in quotes, as the earlier service
// allowed, and a list may be a text with separators.
func assign(target any, value json.RawMessage) error {
	if labels, ok := target.(*nodeLabels); ok {
		return labels.parse(value)
	}
	text := string(value)
	if json.Unmarshal(value, &text) != nil && (text[0] == '{' || text[0] == '[') {
		if list, ok := target.(*[]string); ok && json.Unmarshal(value, list) == nil {
			return nil
		}
		return errors.New("want a plain value" + orList(target))
	}
	text = strings.TrimSpace(text)
	switch target := target.(type) {
	case *string:
		*target = text
	case *[]string:
		*target = strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == ',' || r == ':' })
	case *bool:
		yes, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%q: want true or false", text)
		}
		*target = yes
	case **bool:
		*target = new(bool)
		return assign(*target, value)
	case *int:
		return number(target, text)
	case **int:
		*target = new(int)
		return number(*target, text)
	case *gigabytes:
		return diskSize(target, text)
	case *idleTime:
		return target.parse(text)
	case *rate:
		return perSecond(target, text)
	}
	return nil
}

func orList(target any) string {
	if _, ok := target.(*[]string); ok {
		return " or a list of texts"
	}
	return ""
}

func number(target *int, text string) error {
	n, err := strconv.Atoi(strings.TrimSuffix(text, ".0")) // some programs write all numbers so
	if err != nil || n < 0 {
		return fmt.Errorf("%q: want a whole number", text)
	}
	*target = n
	return nil
}

// diskSize reads a number of gigabytes. Google's GB is a GiB, so both units mean the same.
func diskSize(target *gigabytes, text string) error {
	count := strings.ToUpper(text)
	for _, unit := range []string{"GIB", "GB", "G"} {
		if before, found := strings.CutSuffix(count, unit); found {
			count = strings.TrimSpace(before)
			break
		}
	}
	if number((*int)(target), count) != nil || *target < minDiskGB || *target > maxDiskGB {
		return fmt.Errorf("%q: want a whole number of GB from %d to %d, such as 200", text, minDiskGB, maxDiskGB)
	}
	return nil
}

// perSecond reads a rate as nginx writes it: 10r/s or 600r/m.
func perSecond(target *rate, text string) error {
	count, unit, _ := strings.Cut(text, "r/")
	n, err := strconv.Atoi(count)
	if err != nil || n < 1 || unit != "s" && unit != "m" {
		return fmt.Errorf("%q: want a rate such as 10r/s or 600r/m", text)
	}
	if unit == "m" {
		if n%60 != 0 {
			return fmt.Errorf("%q: want whole requests a second, so a multiple of 60r/m", text)
		}
		n /= 60
	}
	*target = &n
	return nil
}
