package main

import (
	"reflect"
	"slices"
	"testing"
)

func TestOnlyWhatIsOfARunIsRemoved(t *testing.T) {
	rules := "-P FORWARD ACCEPT\n-A FORWARD -i ecsx1br -o ecsx1br -j ACCEPT\n-A FORWARD -i docker0 -o ecsx1br -j DROP\n-A FORWARD -j DOCKER\n"
	if got, want := forwards(rules, "ecsx"), [][]string{{"FORWARD", "-i", "ecsx1br", "-o", "ecsx1br", "-j", "ACCEPT"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got rules %q, want %q", got, want)
	}
	links := "1: docker0: <UP> mtu 1500\n7: ecsx1br: <UP> mtu 1500\n8: ecsx2br@if3: <UP>\n\n"
	if got, want := linksOf(links, "ecsx"), []string{"ecsx1br", "ecsx2br"}; !slices.Equal(got, want) {
		t.Errorf("got links %q, want %q", got, want)
	}
}
