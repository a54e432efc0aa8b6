package task

import (
	"reflect"
	"testing"
)

func TestConstraints(t *testing.T) {
	n := &Node{Name: "agent-zürich", Zone: "a", Attributes: map[string]string{"label.disk": "ssd", AttributeEgress: "true"}}
	for text, want := range map[string]bool{
		"disk==ssd": true, " disk = ssd ": true, "node.labels.disk == ssd": true, "disk==hdd": false,
		"disk!=ssd": false, "disk!=hdd": true, "rack!=1": true,
		"disk in (hdd, ssd)": true, "disk IN(hdd)": false, "disk notin (hdd,ssd)": false, "rack not in (1,2)": true,
		"disk": true, "!disk": false, "egress": false, "!rack": true,
		"node.name==agent-zürich": true, "node.zone!=a": false, "node.team": false,
	} {
		c, err := ParseConstraint(text)
		if got := n.Unmet([]Constraint{c}) == nil; err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "!", "disk==", "==ssd", "cores>4", "cores>=4", "a=b,c=d", "a in ()", "a in b", "!a==b", "node.role==x", "a==\x1b[0m"} {
		if c, err := ParseConstraint(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, c)
		}
	}
}

func FuzzParseConstraint(f *testing.F) {
	for _, text := range []string{"a=b", "node.labels.a != b", "a notin (c, b,b)", "!a"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseConstraint(text); err == nil {
			if again, err := ParseConstraint(c.String()); err != nil || !reflect.DeepEqual(c, again) {
				t.Errorf("%q is %#v, but its text is %#v, %v", text, c, again, err)
			}
		}
		if name, value, err := ParseNodeLabel(text); err == nil {
			c, err := ParseConstraint(name + "==" + value)
			if n := (&Node{Attributes: map[string]string{AttributeLabel + name: value}}); err != nil || n.Unmet([]Constraint{c}) != nil {
				t.Errorf("no constraint selects the label %q: %v", text, err)
			}
		}
	})
}
