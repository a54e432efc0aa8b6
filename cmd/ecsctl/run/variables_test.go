package run

import (
	"slices"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func TestEmptyVariablesArePassed(t *testing.T) {
	s := clitest.NewService(t)
	i := invoke(s, "A=", "B=", "C=", "D=")
	file := clitest.FileWith(t, "A\nUNSET\nexport B UNSET\nE=\n")
	if status := i.Run([]string{"run", "-d", "--env-file", file, "-e", "C", "-e", "UNSET", "-e", "F=", "--secret-env", "D", "--secret-env", "UNSET", "busybox"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.Err)
	}
	if got := s.Submitted[0]; !slices.Equal(got.Env, []string{"A=", "B=", "E=", "C=", "F="}) || !slices.Equal(got.SecretEnv, []string{"D="}) {
		t.Errorf("got %q and %q, want every variable that is set", got.Env, got.SecretEnv)
	}
}

func TestWrongLinesAreNamedAndNotShown(t *testing.T) {
	for line, want := range map[string]string{
		"TOKEN = hunter2": "without spaces", "TOKEN: hunter2": "without spaces", "=hunter2": "no name", "set TOKEN=hunter2": "without spaces",
		"TOKEN=hunter2\x00": "NUL", "export TOKEN = hunter2": "no spaces around", "export MY-TOKEN=hunter2": "letters, digits",
		"export TOKEN='hunter2": "not closed", `export TOKEN="hunter2`: "not closed", "export TOKEN=$(echo hunter2)": "only a shell",
		"export TOKEN=\"`hunter2`\"": "only a shell", "export TOKEN=hunter2; ls": "only a shell", "export TOKEN=hunter2&x": "single quotes",
		"export TOKEN=hunter2$1": "only a shell", "export TOKEN=${A#hunter2}": "only a shell", "export TOKEN=$'hunter2'": "only a shell",
		"export TOKEN=~hunter2": "only a shell", "TOKEN=hunter2\xfc": "UTF-8",
	} {
		i := invoke(clitest.NewService(t))
		status := i.Run([]string{"run", "--env-file", clitest.FileWith(t, "export A='1\n2'\n"+line+"\n"), "busybox"})
		if said := i.Err.String(); status != cli.ExitService || !strings.Contains(said, "line 3") || !strings.Contains(said, want) || strings.Contains(said, "hunter2") {
			t.Errorf("%q: got status %d, %q, want line 3, %q and no value", line, status, said, want)
		}
	}
}

func TestVariablesThatMayNotArriveAsMeantGetAWarning(t *testing.T) {
	check := func(want string, flags ...string) {
		t.Helper()
		i := invoke(clitest.NewService(t), "EMPTY=")
		status := i.Run(slices.Concat([]string{"run", "-d"}, flags, []string{"busybox"}))
		if said := i.Err.String(); status != 0 || !strings.Contains(said, want) || strings.Contains(said, "warning") != (want != "") || strings.Contains(said, "hunter2") {
			t.Errorf("%q: got status %d and %q, want %q", flags, status, said, want)
		}
	}
	for flags, want := range map[string]string{
		"-e TOKEN": "--env: TOKEN is not set", "--secret-env S3_KEY": "--secret-env: S3_KEY is not set", "-e http_proxy": "http_proxy is not set",
		"--secret-env hunter2": "is not set", "--secret-env TOKEN=": "TOKEN is empty", "--secret-env EMPTY": "EMPTY is empty", `-e EMPTY -e A="b"`: "",
	} {
		check(want, strings.Fields(flags)...)
	}
	for line, want := range map[string]string{
		"TOKEN": "line 2: TOKEN is not set", "export TOKEN": "line 2: TOKEN is not set", "hunter2": "is not set",
		"export A=$TOKEN": "TOKEN is not set", `export A="x${TOKEN}"`: "TOKEN is not set",
		`A="hunter2"`: "line 2: the quotes", "A='hunter2'\r": "quotes", `A="hunter2" # note`: "quotes", `A=""`: "quotes",
		"A=hunter2 # note": "comment", "A=hunter2 ": "white space", "A= hunter2": "white space", "A=${FIRST}/hunter2": "reference",
		`export A="a" B=${TOKEN:-} C=$FIRST$EMPTY`: "", `A={"a":"#b"}`: "", `A=5"`: "", "A=pa$s": "", "EMPTY": "",
	} {
		check(want, "--env-file", clitest.FileWith(t, "FIRST=1\n"+line+"\n"))
	}
}
