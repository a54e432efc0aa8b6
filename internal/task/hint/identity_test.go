package hint

import (
	"strings"
	"testing"

	"ecs/internal/task"
)

func TestATaskThatCannotReachItsTokenServiceIsWarned(t *testing.T) {
	google := task.Identity{Name: "google", TokenURL: "https://sts.googleapis.com/v1/token"}
	aws := task.Identity{Name: "aws"}
	for _, c := range []struct {
		id               task.Identity
		hosts, env, want string
	}{
		{id: google, want: "sts.googleapis.com"},
		{id: google, hosts: "storage.googleapis.com", want: "sts.googleapis.com"},
		{id: google, hosts: "*.googleapis.com"},
		{id: aws, hosts: "s3.amazonaws.com", env: "AWS_REGION=eu-west-1", want: "sts.eu-west-1.amazonaws.com"},
		{id: aws, hosts: "*.github.com", want: "sts.REGION.amazonaws.com"},
		{id: aws, hosts: "*.amazonaws.com"},
		{id: aws, hosts: "sts.eu-west-1.amazonaws.com"},
		{id: aws, hosts: "192.0.2.1:8333", env: "AWS_ENDPOINT_URL=http://192.0.2.1:8333"},
		{id: aws, hosts: "s3.example", env: "AWS_ENDPOINT_URL=http://s3.example:8333", want: "s3.example:8333"},
		{id: task.Identity{Name: "vault"}},
		{id: task.Identity{Name: "aws", HeadersOnly: true}},
	} {
		s := task.Spec{Identities: []task.Identity{c.id}, Env: strings.Fields(c.env)}
		s.AllowHosts = strings.Fields(c.hosts)
		got := strings.Join(Warnings(&s), "")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
		if s.Network = task.NetworkEgress; len(Warnings(&s)) > 0 {
			t.Errorf("%+v: got %q with the network egress", c, Warnings(&s))
		}
	}
}
