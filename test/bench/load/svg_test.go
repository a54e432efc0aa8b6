package main

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "draw docs/bench.svg from docs/bench.json")

func TestPlotInTheManualShowsItsResults(t *testing.T) {
	const results, published = "../../../docs/bench.json", "../../../docs/bench.svg"
	read := func(file string) []byte {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var r report
	if err := json.Unmarshal(read(results), &r); err != nil {
		t.Fatal(err)
	}
	drawn := filepath.Join(t.TempDir(), "plot.svg")
	if *update {
		drawn = published
	}
	if err := r.plot(drawn); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(read(drawn), read(published)) {
		t.Errorf("docs/bench.svg is not the plot of docs/bench.json; run: go test ./test/bench/load -run %s -update", t.Name())
	}
}

func TestPlotIsWellFormedAndShowsANewInstallation(t *testing.T) {
	r := &report{
		origin:           origin{Machine: "a & b, load 0.6 before the run"},
		Parts:            map[string]origin{"direct": {Machine: "a & b, load 3.3 before the run"}, "sandbox": {Machine: "another"}},
		Direct:           []row{{Name: rawName, P50: 200}, {Name: "ECS <new>", P50: 17}},
		DirectThroughput: []throughput{{Name: rawName, InFlight: 8, PerSec: 8.5}, {Name: "left out", InFlight: 32}},
		Sandboxes:        &sandboxes{Rows: []row{{Name: "ECS command", P50: 9}}},
		ControlPlane:     &controlPlane{Closed: []closedRun{{InFlight: 64, PerSec: 3000}}},
	}
	file := filepath.Join(t.TempDir(), "plot.svg")
	if err := r.plot(file); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Count(string(text), ">sandbox: another<") != 1 || strings.Count(string(text), ">direct, rates, controlplane: a &amp; b<") != 1 {
		t.Errorf("want each machine named once:\n%s", text)
	}
	bars := 0
	for d := xml.NewDecoder(strings.NewReader(string(text))); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatalf("not well-formed: %v", err)
		}
		if start, ok := token.(xml.StartElement); ok && start.Name.Local == "rect" {
			bars++
		}
	}
	if bars != 1+5 || !strings.Contains(string(text), "200.0 ms") {
		t.Errorf("got %d rectangles, want the background and 5 bars:\n%s", bars, text)
	}
}
