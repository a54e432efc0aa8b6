package gce

import (
	"strings"
	"testing"
	"unicode/utf16"
)

const least = `"project": "demo-project", "region": "europe-west1"`

func TestADescriptionHasTheEarlierServicesKeys(t *testing.T) {
	d, err := Parse([]byte(`{`+least+`,
	"number_of_nodes": "5", "docs_domain": "docs.example.com", "api_domain": "api.example.com", "api_cert": "certs/api.crt", "api_key": "/keys/api.key",
	"tls_versions": "TLSv1.2 TLSv1.3", "tls_ciphers": "ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-AES256-GCM-SHA384",
	"api_credentials": ".htpasswd", "sf_api_token": "", "api_rate_limiting": {"per_ip": {"conn_limit": 5, "rate_limit": "10r/s"}, "per_key": {"conn_limit": "25", "rate_limit": "300r/m"}}}`), "/home/deployment.json")
	if err != nil {
		t.Fatal(err)
	}
	p := d.Public
	if d.Nodes != 5 || d.ControlNodes != 3 || p.APICert != "/home/certs/api.crt" || p.APIKey != "/keys/api.key" || p.Credentials != "/home/.htpasswd" {
		t.Errorf("got %+v", d)
	}
	if len(p.TLSVersions) != 2 || len(p.TLSCiphers) != 2 || *p.PerAddress.Rate != 10 || *p.PerAddress.Connections != 5 || *p.PerKey.Rate != 5 || *p.PerKey.Connections != 25 {
		t.Errorf("got %+v", p)
	}
	if len(d.Warnings) > 0 {
		t.Errorf("got the warnings %q", d.Warnings)
	}
}

func TestFaultsOfADescriptionNameLineAndCause(t *testing.T) {
	for text, want := range map[string]string{
		``:                                  "empty",
		`[]`:                                "want an object",
		"{\n\"project\": \"x\",\n}":         "line 3: invalid character '}' looking for beginning of object key string (remove the comma before it)",
		"{\n\"number_of_nodes\": \"many\"}": `line 2: number_of_nodes: "many": want a whole number`,
		`{"project": "demo-project"}`:       "region is missing",
		`{"region": "europe-west1"}`:        "project is missing",
		`{"project": "demo-project", "region": "europe-west1-b"}`:                      "its region is europe-west1",
		`{` + least + `, "control_nodes": 2}`:                                          "want 1, 3 or 5",
		`{` + least + `, "control_nodes": 5, "number_of_nodes": 4}`:                    "want at least 5 nodes",
		`{` + least + `, "zones": ["europe-west1-b", "europe-west1-c"]}`:               "need three zones",
		`{` + least + `, "zones": ["us-east1-b"]}`:                                     "us-east1-b is not in the region europe-west1",
		`{` + least + `, "zones": "europe-west1-b,europe-west1-b,europe-west1-c"}`:     "given twice",
		`{` + least + `, "runtime": "crun"}`:                                           "want auto or docker",
		`{` + least + `, "local_images": ["App"]}`:                                     "want a name such as",
		`{` + least + `, "egress_allow": ["db"]}`:                                      "want an IPv4 address",
		`{` + least + `, "egress_allow": ["10.0.0.0/8"]}`:                              "the cluster's own subnet",
		`{` + least + `, "name": "My cluster"}`:                                        "lower-case",
		`{` + least + `, "api_key": "-----BEGIN PRIVATE KEY-----"}`:                    "one of them has a file's content",
		`{` + least + `, "name": {"a": 1}}`:                                            "want a plain value",
		"{" + least + ",\n\"name\": \"a\",\n\"name\": \"b\"}":                          "line 3: name: the key is given twice",
		"{" + least + ",\n\"api_rate_limiting\": {\n\"per_ip\": {\"rate_limit\": 1}}}": "line 3: api_rate_limiting.per_ip.rate_limit: \"1\": want a rate such as 10r/s",
		`{` + least + `, "api_rate_limiting": 5}`:                                      "api_rate_limiting: want an object in braces",
	} {
		if _, err := Parse([]byte(text), "deployment.json"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestKeysWithoutEffectGetAWarning(t *testing.T) {
	d, err := Parse([]byte("{"+least+",\n\"dh_parameter\": \"dh.pem\",\n\"api_domian\": \"api.example.com\", \"colour\": \"red\", \"api_rate_limiting\": {\"per_ip\": {\"con_limit\": 5}}}"), "deployment.json")
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(d.Warnings, "\n")
	for _, want := range []string{"line 2: dh_parameter no longer applies", "line 3: the unknown key api_domian is ignored; did you mean api_domain?", "key colour is ignored", "api_rate_limiting.per_ip.con_limit is ignored; did you mean conn_limit?"} {
		if !strings.Contains(got, want) {
			t.Errorf("got the warnings\n%s\nwant %q", got, want)
		}
	}
}

func TestDescriptionsOfWindowsEditorsAreRead(t *testing.T) {
	text := "{\r\n" + least + ",\r\n\"machine_type\": \"e2-small\"\r\n}\r\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, file := range map[string][]byte{"byte-order mark": []byte("\ufeff" + text), "UTF-16": wide} {
		if d, err := Parse(file, "deployment.json"); err != nil || d.MachineType != "e2-small" {
			t.Errorf("%s: got %+v, %v", name, d, err)
		}
	}
}

// FuzzParse checks that no description causes a panic, and that an accepted one has what a
// cluster needs.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{` + least + `}`))
	f.Add([]byte(`{` + least + `, "disk_size_gb": "200 GB"}`))
	f.Add([]byte(`{"project": "example.com:demo-project", "zones": ["europe-west1-b"], "control_nodes": 1, "spot": "true"}`))
	f.Add([]byte(`{` + least + `, "api_rate_limiting": {"per_key": {"conn_limit": 5, "rate_limit": "60r/m"}}, "number_of_nodes": 4}`))
	f.Add([]byte(`{` + least + inSharedVPC + `, "internal": true, "allow_from": "10.1.0.0/16, 10.2.0.1"}`))
	labeled := entry("a", `"min": 1, "max": 2, "labels": {"a": 1}`)
	f.Add([]byte(`{` + least + withPools(`{"name": "default", "idle_time": "1m"}`, labeled) + `}`))
	f.Add([]byte(inYAML))
	f.Add([]byte(`{` + least + withPools(t4Pool, dataPool(refData)) + `}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		d, err := Parse(text, "deployment.yaml") // which may also have JSON
		if err != nil {
			return
		}
		checkAcceptedPools(t, d)
		if d.Project == "" || d.Region == "" || d.DiskGB < minDiskGB || d.ControlNodes%2 == 0 || d.ControlNodes > d.Nodes || len(d.named(roleControl)) > 30 || len(d.controlBucket()) > 63 || len(d.resultsBucket()) > len(d.packagesBucket()) {
			t.Errorf("%q is accepted as %+v", text, d)
		}
		// Google would admit everybody through a rule without sources, and the owner pastes the names into a shell.
		if len(rulesOf(d).callers.SourceRanges) == 0 || strings.ContainsAny(d.subnet.path(), " '\"$`;\n") {
			t.Errorf("%q is accepted with the subnet %+v and the callers %+v", text, d.subnet, d.Access)
		}
	})
}
