package secrets

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"ecs/cmd/ecsctl/batch"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/run"
	"ecs/cmd/ecsctl/tasks"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

var invoke = clitest.Commands(Command, batch.Command, run.Command, tasks.Command)

// expect runs ecsctl as the key alice, checks its status and its output, and returns stdout. No output may have the value hunter2.
func expect(t *testing.T, endpoint, stdin string, args []string, status int, says ...string) string {
	t.Helper()
	i := invoke(nil, "ECS_ENDPOINT="+endpoint, "ECS_KEY="+apitest.Alice, "ECS_SECRET=a-secret")
	i.Stdin = strings.NewReader(stdin)
	got := i.Run(args)
	text := i.Out.String() + i.Err.String()
	if got != status || strings.Contains(text, "hunter2") || slices.ContainsFunc(says, func(s string) bool { return !strings.Contains(text, s) }) {
		t.Errorf("%q: got status %d and %q, want %d and %q", args, got, text, status, says)
	}
	return i.Out.String()
}

func TestASecretIsStoredUsedAndRemoved(t *testing.T) {
	at, words := apitest.NewWorld(t).URL, strings.Fields
	expect(t, at, "hunter2 \n", words("secrets set db-url"), 0, "white space", "as a variable", "--secret DB_URL=db-url")
	expect(t, at, "", append(words("secrets set TOKEN --host a.test --header X-Key:{} --file "+clitest.FileWith(t, "hunter2\r\n")), "--host", "# ours\r\nb.test"), 0,
		"cannot read", "a.test, b.test as the header X-Key", "--secret TOKEN --allow-host a.test,b.test")
	expect(t, at, "hunter22", words("secrets set token"), 0, "version 2", "keeps its hosts", "a.test, b.test")
	expect(t, at, "hunter2\nhunter2\n", words("secrets set TOKEN"), 1, "line break")
	expect(t, at, "", words("secrets ls"), 0, "db-url", "variable", "header X-Key", "a.test,b.test")
	expect(t, at, "", words("__complete run --secret A=T"), 0, "A=TOKEN\n")

	expect(t, at, "", words("run -d --secret TOKEN busybox:1"), cli.ExitService, "--secret: ", "--allow-host a.test")
	expect(t, at, "", words("run -d --secret A=hunter2 busybox:1"), cli.ExitService, "--secret: ", "--secret-env")
	id := expect(t, at, "", words("run -d --secret TOKEN --secret A=db-url --allow-host a.test busybox:1"), 0)
	expect(t, at, "", words("tasks show "+id), 0, "TOKEN, A=db-url\n", "a.test, b.test\n")

	expect(t, at, "", words("secrets rm TOKEN A=hunter2"), cli.ExitUsage, "nothing was removed")
	expect(t, at, "", words("secrets rm OTHER TOKEN"), 1, "TOKEN\n", "no secret OTHER")
	var list api.SecretList
	if err := json.Unmarshal([]byte(expect(t, at, "", words("secrets ls --json"), 0)), &list); err != nil || len(list.Secrets) != 1 {
		t.Errorf("got %+v, %v, want only db-url", list, err)
	}
}

func TestMistakesAreRefusedBeforeTheValueIsRead(t *testing.T) {
	for args, says := range map[string]string{
		"": "the name of the secret", "A hunter2": "cannot be an argument", "A=hunter2": "cannot be an argument", "A --body hunter2": "cannot be an argument",
		"hunter2!": "the name must", "A --file=": "--file", "A --host=": "--host: the host is empty", "A --host a.test": "add --header",
		"A --host #none": "the host is empty", "A --basic-user me": "add --host", "A --header=": "add --host", "A --host a.test --basic-user me --header A:{}": "leave out",
		"A --host *.a.test --basic-user me": "--host: must not be a wildcard", "A --host a.test --header A:hunter2": "--header: must be",
		"A --host a.test --basic-user me:hunter2": "--basic-user: must be",

		"A --host a.test --header A:{} --header B:hunter2": "--header is given more than once",
		"A --host a.test --basic-user a --basic-user b":    "--basic-user is given more than once",
		"A --host a.test --basic-user {}":                  "Authorization: Basic {}",
		"A --host a.test --basic-user {}:x":                "Authorization: Basic {}",
	} {
		expect(t, "http://127.0.0.1:1", "", strings.Fields("secrets set "+args), cli.ExitUsage, says)
	}
	expect(t, "http://127.0.0.1:1", "", strings.Fields("secrets set A --file hunter2"), 1, "--file: no such file")
}

func TestTwoSecretsCannotShareAHeader(t *testing.T) {
	at := apitest.NewWorld(t).URL
	expect(t, at, "hunter2", strings.Fields("secrets set A --host a.test --header X:{} --header X:{}"), 0)
	expect(t, at, "hunter2", strings.Fields("secrets set B --host a.test --header x:{}"), 0)
	expect(t, at, "", strings.Fields("run -d --secret A --secret B --allow-host a.test busybox:1"), cli.ExitService,
		"secret cannot be used", "leave out one")
}

func TestAProxyBesideAddedHeadersIsRefusedIfMostProgramsFollowIt(t *testing.T) {
	w := apitest.NewWorld(t)
	node := *w.Snapshot().Node("a1")
	node.Attributes = map[string]string{task.AttributeHosts: "true", task.AttributeHeaders: "true"}
	w.Apply(state.Register{Node: node})
	expect(t, w.URL, "hunter2", strings.Fields("secrets set A --host a.test --header X:{}"), 0)
	const shared = " -d --secret A --allow-host a.test "
	for _, proxy := range []string{"-e HTTPS_PROXY=http://me:hunter2@proxy.test", "--secret-env all_proxy=hunter2"} {
		expect(t, w.URL, "", strings.Fields("run"+shared+proxy+" busybox:1 true"), cli.ExitService, "NO_PROXY=a.test")
		expect(t, w.URL, "item", strings.Fields("batch run"+shared+proxy+" busybox:1 true"), 1, "NO_PROXY=a.test")
		expect(t, w.URL, "", strings.Fields("run"+shared+proxy+" --secret-env NO_PROXY=a.test busybox:1 true"), 0)
	}
	expect(t, w.URL, "", strings.Fields("run"+shared+"-e HTTPS_PROXY=p -e HTTPS_PROXY= busybox:1 true"), 0)
	const flags = shared + "-e PIP_PROXY=http://me:hunter2@proxy.test busybox:1 true"
	const warning = "requests to a.test that follow PIP_PROXY"
	id := expect(t, w.URL, "", strings.Fields("run"+flags), 0, "warning: "+warning)
	expect(t, w.URL, "", strings.Fields("tasks show "+id), 0, warning)
	expect(t, w.URL, "item", strings.Fields("batch run"+flags), 0, "warning: "+warning)
}

func TestAnOldClusterIsNamedAsTheCause(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusNotFound)
		json.NewEncoder(w).Encode(api.Problem{Status: http.StatusNotFound, Code: api.CodeNotFound, Detail: "there is no such path"})
	}))
	defer old.Close()
	for _, args := range []string{"set A", "ls", "rm A"} {
		expect(t, old.URL, "hunter2", strings.Fields("secrets "+args), 1, "too old to store secrets")
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return copy(p, strings.Repeat("y", len(p))), nil }

func TestAValueArrivesAsItWasMeant(t *testing.T) {
	largest := strings.Repeat("x", api.MaxSecretBytes)
	for file, want := range map[string]string{
		"a": "a", " a \n": " a ", "\ufeffä\r\n": "ä", "a\r": "a", "a\n \n\n": "a", "\xff\xfep\x00w\x00\r\x00\n\x00": "pw", "\xfe\xff\x00p": "p",
		"a\nb\n": "a\nb\n", "a\r\nb\r\n": "a\r\nb\r\n", largest + "\r\n": largest,
	} {
		if got, err := readValue(strings.NewReader(file), "stdin"); got != want || err != nil {
			t.Errorf("%.20q: got %.20q, %v", file, got, err)
		}
	}
	for file, says := range map[string]string{
		"": "empty", "\ufeff\r\n": "empty", "p\xe4ss": "not UTF-8", "\ufeffp\xe4ss": "not UTF-8", "\xff\xfep\x00w": "not UTF-8", "p\x00w\x00": "zero bytes",
		largest + "x": "64KiB", largest + "\r\nx": "64KiB", "a" + strings.Repeat("\n", 2*len(largest)) + "b": "64KiB",
	} {
		if _, err := readValue(strings.NewReader(file), "stdin"); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%.20q: got %v, want %q", file, err, says)
		}
	}
	if _, err := readValue(endless{}, "stdin"); err == nil {
		t.Error("an endless value was accepted")
	}
}

func FuzzReadValue(f *testing.F) {
	f.Add("\xff\xfep\x00\n\x00")
	f.Fuzz(func(t *testing.T, file string) {
		if value, err := readValue(strings.NewReader(file), "stdin"); err == nil && (!utf8.ValidString(value) || secretform.CheckValue(value) != nil) {
			t.Errorf("got %q, which the cluster would change or refuse", value)
		}
	})
}
