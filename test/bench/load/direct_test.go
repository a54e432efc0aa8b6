package main

import (
	"net/http"
	"slices"
	"testing"
)

func TestEachVariantIsComparedWithTheSameKindOfNetwork(t *testing.T) {
	hits := 0.5
	rows := []row{{Name: bubblewrapName, P50: 5}, {Name: rawName, P50: 200}, {Name: bridgedName, P50: 400}}
	rates := []throughput{{Name: rawName, InFlight: 32, PerSec: 1}, {Name: rawName, InFlight: 8, PerSec: 10}, {Name: bridgedName, InFlight: 8, PerSec: 5}}
	for _, v := range variants {
		rows = append(rows, row{Name: v.name + newContainer, Raw: v.raw(), P50: 40}, row{Name: v.name + imageRanBefore, P50: 10, Hits: &hits})
		rates = append(rates, throughput{Name: v.name, InFlight: 8, PerSec: 50})
	}
	want := []ratios{
		{variants[0].name, "docker", 0.2, 2, hits},
		{variants[1].name, "docker", 0.1, 2, hits},
		{variants[2].name, "docker", 0.1, 2, hits},
	}
	if got := ratiosOf("docker", rows); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	var toRaw []float64
	for _, r := range rateRatiosOf(append(rates, throughput{Name: mixName, InFlight: 8, PerSec: 40})) {
		toRaw = append(toRaw, r.ratio)
	}
	if want := []float64{5, 10, 10, 0.8}; !slices.Equal(toRaw, want) {
		t.Errorf("got the rates %v, want %v", toRaw, want)
	}
	setAgainstRaw(rows)
	if none, egress := rows[3].P50ToRaw, rows[5].P50ToRaw; none != 0.2 || egress != 0.1 {
		t.Errorf("got %v without network and %v with it, want 0.2 and 0.1", none, egress)
	}
}

func TestAnswersOfV1HaveTheirSteps(t *testing.T) {
	resp := &http.Response{StatusCode: http.StatusCreated, Header: http.Header{
		"Location": {"/v2/tasks/t1"}, "Server-Timing": {"start;dur=4.500, run;dur=1.000, total;dur=8.000"}}}
	a, ok := readV1(resp, []byte(`{"exitCode":0,"stdout":"aGkK"}`))
	if !ok || a.ID != "t1" || a.Times["start_ms"] != 4.5 || a.OverheadMS != 7 {
		t.Errorf("got %+v, %t; want task t1 with its steps", a, ok)
	}
	if _, ok := readV1(resp, []byte(`{"exitCode":1,"stdout":"aGkK"}`)); ok {
		t.Error("a task that failed counts as a success")
	}
}
