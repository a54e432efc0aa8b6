package identity

import (
	"encoding/json"
	"flag"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/harness/tokens"
)

const (
	clusterID = "01JH2V6X0C8M4K7Q9R3T5W1Y2Z"
	provider  = "//iam.googleapis.com/projects/123/locations/global/workloadIdentityPools/pool/providers/ecs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newIssuer(t *testing.T, s Settings) (*Issuer, *state.Store) {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	must(t, err)
	entry := new(ecsv1.Entry)
	for _, cmd := range []state.Command{
		state.Found{Cluster: clusterID},
		state.UseLogVersion{LogVersion: version.Log},
		state.ChangeSettings{Set: map[string]string{"identity_issuer": s.Issuer, "identity_google_provider": provider}},
	} {
		entry.Commands = append(entry.Commands, state.ToWire(cmd, time.Now()))
		entry.Commands[len(entry.Commands)-1].Rules = version.Log
	}
	encoded, err := proto.Marshal(entry)
	must(t, err)
	store := state.NewStore(state.Limits{})
	_, err = store.Apply(1, encoded)
	must(t, err)
	return NewIssuer(box, func() Settings { return s }), store
}

func runningTask(identities ...task.Identity) *task.Task {
	return &task.Task{ID: "t1", Batch: "b1", Owner: "team:red", State: task.Running,
		Attempts: []task.Attempt{{Number: 3}}, Spec: task.Spec{Identities: identities}}
}

// Google has copies of the public keys, so every later version must derive the same ones.
func TestTheFirstKeyNeverChanges(t *testing.T) {
	issuer, store := newIssuer(t, Settings{})
	got, err := issuer.Describe(store.Snapshot(), "team:red", time.Now())
	must(t, err)
	if want := "mpO8OS7HNJJNnw6afe4S8zMg8JCBrLZnxPwLIRiGkpE"; got.Keys[0].JWK.ID != want {
		t.Errorf("got the key %s, want %s", got.Keys[0].JWK.ID, want)
	}
	const name = "01jh2v6x0c8m4k7q9r3t5w1y2z"
	if got.Issuer != "https://"+name+".ecs.internal" || got.Subject != "spiffe://"+name+"/team/red" ||
		!got.DefaultIssuer {
		t.Errorf("got %+v", got)
	}
}

// One signature in 128 has a number with a leading zero byte.
func TestEveryTokenVerifies(t *testing.T) {
	issuer, store := newIssuer(t, Settings{})
	job := runningTask(task.Identity{Name: "a", Audience: "vault"})
	trusted, err := issuer.Describe(store.Snapshot(), job.Owner, time.Now())
	must(t, err)
	signer, err := issuer.Signer(store.Snapshot())
	must(t, err)
	for range 1000 {
		signed, err := signer.Sign(job, job.Spec.Identities, time.Now())
		must(t, err)
		_, err = tokens.Verify(t.Context(), &trusted, "vault", signed["a"])
		must(t, err)
	}
}

func TestACopySignsWithAnotherIssuerAndKey(t *testing.T) {
	issuer, store := newIssuer(t, Settings{Issuer: "https://ecs.example"})
	job := runningTask(task.Identity{Name: "a", Audience: "vault"})
	sign := func() string {
		signer, err := issuer.Signer(store.Snapshot())
		must(t, err)
		signed, err := signer.Sign(job, job.Spec.Identities, time.Now())
		must(t, err)
		return signed["a"]
	}
	original, err := issuer.Describe(store.Snapshot(), job.Owner, time.Now())
	must(t, err)
	claims, err := tokens.Verify(t.Context(), &original, "vault", sign())
	if err != nil || claims.Task != "t1" || claims.Batch != "b1" || claims.Attempt != 3 {
		t.Fatalf("got %+v and %v", claims, err)
	}

	store.ConfirmSigningKeys()
	if len(store.Snapshot().Settings().Set) != 2 {
		t.Fatal("the original lacks its settings")
	}
	store.Copied("01JH2V6X0C8M4K7Q9R3T5W1COP", time.Now())
	copied, err := issuer.Describe(store.Snapshot(), job.Owner, time.Now())
	must(t, err)
	if copied.Issuer == original.Issuer || copied.Subject == original.Subject || copied.Keys[0] == original.Keys[0] {
		t.Errorf("the copy has %+v, and the original has %+v", copied, original)
	}
	if kept := store.Snapshot().Settings().Set; len(kept) > 0 {
		t.Errorf("the copy has kept the settings %v", kept)
	}
	_, err = tokens.Verify(t.Context(), &copied, "vault", sign())
	must(t, err)
}

func TestTheCloudsGetTheirFilesAndVariables(t *testing.T) {
	settings := Settings{GoogleProvider: provider, GoogleTokenURL: "https://sts.example", AWSRolePrefix: "role/ecs-"}
	issuer, _ := newIssuer(t, settings)
	job := runningTask(task.Identity{Name: "google", Audience: "an earlier default", HasDefault: true},
		task.Identity{Name: "aws", HasDefault: true})
	must(t, settings.Admit(job, nil))
	variables := issuer.Variables(job)
	wanted := []string{"GOOGLE_APPLICATION_CREDENTIALS=/.ecs/identity/google.json", "AWS_ROLE_ARN=role/ecs-red"}
	for _, want := range wanted {
		if !slices.Contains(variables, want) {
			t.Errorf("got %q, want %s", variables, want)
		}
	}
	files := Tokens{"google": "g", "aws": "a"}.Files(&job.Spec)
	var config struct {
		Audience string
		TokenURL string `json:"token_url"`
	}
	must(t, json.Unmarshal([]byte(files["google.json"]), &config))
	if len(files) != 3 || files["aws"] != "a" || config.Audience != provider ||
		config.TokenURL != settings.GoogleTokenURL {
		t.Errorf("got %q", files)
	}

	hidden := runningTask(task.Identity{Name: "aws", Audience: "sts", HeadersOnly: true})
	if files := (Tokens{"aws": "a"}).Files(&hidden.Spec); len(files)+len(issuer.Variables(hidden)) > 0 {
		t.Errorf("a token for headers gives the container %q and %q", files, issuer.Variables(hidden))
	}
}

func TestACloudThatIsNotSetUpIsRefusedWithTheRemedy(t *testing.T) {
	for _, cloud := range []string{"google", "aws"} {
		refused, _ := Settings{}.Admit(runningTask(task.Identity{Name: cloud, HasDefault: true}), nil).(*task.Error)
		if refused == nil || !strings.Contains(refused.Faults[0].Detail, "ecsctl identity setup "+cloud) {
			t.Errorf("%s: got %+v", cloud, refused)
		}
	}
	own := runningTask(task.Identity{Name: "aws"}, task.Identity{Name: "google", Audience: provider})
	must(t, Settings{}.Admit(own, []string{"AWS_ROLE_ARN=mine"}))
}

func FuzzNoTwoOwnersShareASubject(f *testing.F) {
	f.Add("team:red", "red")
	f.Add("../team/red", "ü")
	f.Add(strings.Repeat("k", 256), "team:"+strings.Repeat("t", 63))
	valid := regexp.MustCompile(`^spiffe://\w+/[\w-]+/\w[\w.-]*$`)
	isTeam := regexp.MustCompile(`^team:[a-z0-9][a-z0-9._-]{0,62}$`).MatchString
	f.Fuzz(func(t *testing.T, a, b string) {
		for _, owner := range []string{a, b} {
			if strings.Contains(owner, ":") && !isTeam(owner) {
				return // no key has a colon
			}
			if got := subject(clusterID, owner); len(got) > 127 || !valid.MatchString(got) {
				t.Errorf("%q has the subject %s", owner, got)
			}
		}
		if a != b && subject(clusterID, a) == subject(clusterID, b) {
			t.Errorf("%q and %q have the same subject", a, b)
		}
	})
}

func checked(name, value string) (Settings, error) {
	var s Settings
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	s.Define(fs)
	_ = fs.Set(name, value) // a flag with a string takes any
	err := s.Check()
	return s, err
}

func TestBadSettingsAreRefused(t *testing.T) {
	for name, values := range map[string][]string{
		"identity-issuer": {"ecs.example", "http://ecs.example", "https://a@ecs.example", "https://ecs.example?a",
			"https://", "https://ecs.example/.well-known/openid-configuration"},
		"identity-google-provider":  {"pool", strings.Replace(provider, "123", "my-project", 1)},
		"identity-google-token-url": {"", "http://203.0.113.1/token"},
		"identity-aws-role-prefix":  {"ecs-", "arn:aws:iam::1:role/a b"},
	} {
		for _, value := range values {
			if _, err := checked(name, value); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s=%s: got %v", name, value, err)
			}
		}
	}
	for _, spelling := range []string{"https:" + provider, strings.TrimPrefix(provider, "//iam.googleapis.com/")} {
		if got, err := checked("identity-google-provider", spelling); err != nil || got.GoogleProvider != provider {
			t.Errorf("%s: got %s and %v", spelling, got.GoogleProvider, err)
		}
	}
}

func FuzzAnIssuerLeadsToItsKeys(f *testing.F) {
	f.Add("https://ecs.example/a/")
	f.Add("http://127.0.0.1:8448")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := checked("identity-issuer", text)
		if err != nil || s.Issuer == "" {
			return
		}
		if u, err := url.Parse(s.Issuer + "/keys"); err != nil || u.Host == "" || !strings.HasSuffix(u.Path, "/keys") {
			t.Errorf("%q: got %v and %v", text, u, err)
		}
	})
}

// The commands that ecsctl prints for a rotation or a grant change the provider that Describe names.
func TestACopyIgnoresTheProviderInItsSettingsFile(t *testing.T) {
	issuer, store := newIssuer(t, Settings{GoogleProvider: provider, AWSRolePrefix: "role/"})
	got, err := issuer.Describe(store.Copied("01JH2V6X0C8M4K7Q9R3T5W1Y30", time.Now()), "team:red", time.Now())
	must(t, err)
	if got.GoogleProvider != "" || got.AWSRole != "" {
		t.Errorf("got the original's provider %q and role %q", got.GoogleProvider, got.AWSRole)
	}
}
