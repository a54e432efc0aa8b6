package main

import (
	"slices"
	"testing"
)

func TestSandboxesAreComparedWithTheSameWorkOfDocker(t *testing.T) {
	rows := []row{
		{Name: rawExecName, Raw: rawExecName, P50: 40},
		{Name: dockerExecName, Raw: rawExecName, P50: 80},
		{Name: "command", Raw: rawExecName, P50: 10},
		{Name: rawFirstName, Raw: rawFirstName, P50: 400},
		{Name: dockerFirstName, Raw: rawFirstName, P50: 800},
		{Name: "sandbox", Raw: rawFirstName, P50: 50},
	}
	setAgainstRaw(rows)
	want := []sandboxRatio{{"command", 0.25, 0.125, mostCommandTime}, {"sandbox", 0.125, 0.0625, mostFirstTime}}
	if got := sandboxRatios(rows); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
