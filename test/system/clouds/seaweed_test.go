//go:build long

package clouds

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
)

const (
	account = "123456789012"
	s3Port  = 8333
	// The operator's key is valid only for the servers of this test. No task gets it.
	operatorKey    = "operator"
	operatorSecret = "secret-of-the-operator"
)

type object = map[string]any

// fakeIAM stores what the AWS CLI creates, because SeaweedFS reads its providers and roles only from a file.
type fakeIAM struct {
	mu        sync.Mutex
	providers map[string]oidcProvider // by ARN
	roles     map[string]*role        // by name
	objects   map[string]string       // the uploaded files, by bucket and key
}

type oidcProvider struct{ issuer, audience string }

type role struct {
	trust    string
	policies map[string]string
}

func serveIAM(s *stage) *fakeIAM {
	f := &fakeIAM{providers: map[string]oidcProvider{}, roles: map[string]*role{}, objects: map[string]string{}}
	s.in.Mux.HandleFunc("POST /aws/", f.act)
	s.in.Mux.HandleFunc("PUT /aws/{name...}", func(_ http.ResponseWriter, r *http.Request) {
		content, _ := io.ReadAll(r.Body) // the test compares the content
		f.mu.Lock()
		defer f.mu.Unlock()
		f.objects[r.PathValue("name")] = string(content)
	})
	return f
}

// act serves one action of the Query API. Like AWS, it refuses to create anything twice.
func (f *fakeIAM) act(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	action, roleName := r.FormValue("Action"), r.FormValue("RoleName")
	result, ok := "", false
	switch action {
	case "GetCallerIdentity":
		result, ok = "<Account>"+account+"</Account>", true
	case "GetOpenIDConnectProvider":
		_, ok = f.providers[r.FormValue("OpenIDConnectProviderArn")]
	case "CreateOpenIDConnectProvider":
		issuer := r.FormValue("Url")
		arn := "arn:aws:iam::" + account + ":oidc-provider/" + strings.TrimPrefix(issuer, "https://")
		ok = f.providers[arn] == oidcProvider{}
		f.providers[arn] = oidcProvider{issuer, r.FormValue("ClientIDList.member.1")}
	case "GetRole":
		ok = f.roles[roleName] != nil
	case "CreateRole":
		ok = f.roles[roleName] == nil
		f.roles[roleName] = &role{trust: r.FormValue("AssumeRolePolicyDocument"), policies: map[string]string{}}
	case "PutRolePolicy":
		ok = f.roles[roleName] != nil
		if ok {
			f.roles[roleName].policies[r.FormValue("PolicyName")] = r.FormValue("PolicyDocument")
		}
	}
	if !ok {
		http.Error(w, "<ErrorResponse><Error><Code>Refused</Code></Error></ErrorResponse>", http.StatusBadRequest)
		return
	}
	fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult>%[2]s</%[1]sResult></%[1]sResponse>", action, result)
}

// seaweedConfig returns the providers, roles and policies for SeaweedFS. The policies are those that the AWS CLI has
// sent, except that SeaweedFS wants the condition keys oidc:sub and oidc:aud, where AWS has the issuer's name.
func (f *fakeIAM) seaweedConfig() object {
	f.mu.Lock()
	defer f.mu.Unlock()
	var providers, roles, policies []object
	var renamed []string
	for arn, p := range f.providers {
		config := object{"issuer": p.issuer, "clientId": p.audience}
		providers = append(providers, object{"name": arn, "type": "oidc", "config": config})
		renamed = append(renamed, `"`+strings.TrimPrefix(p.issuer, "https://")+":", `"oidc:`)
	}
	for name, r := range f.roles {
		var attached []string
		for policy, document := range r.policies {
			attached = append(attached, name+"-"+policy)
			policies = append(policies, object{"name": name + "-" + policy, "document": json.RawMessage(document)})
		}
		roles = append(roles, object{
			"roleName":         name,
			"roleArn":          "arn:aws:iam::" + account + ":role/" + name,
			"trustPolicy":      json.RawMessage(strings.NewReplacer(renamed...).Replace(r.trust)),
			"attachedPolicies": attached,
		})
	}
	return object{
		"sts": object{
			"issuer": "seaweedfs", "signingKey": []byte(rand.Text()), "tokenDuration": "1h", "maxSessionLength": "1h",
		},
		"policy":    object{"defaultEffect": "Deny", "storeType": "memory"},
		"providers": providers,
		"roles":     roles,
		"policies":  policies,
	}
}

// startSeaweed runs SeaweedFS inside the internet until the test ends.
func startSeaweed(t *testing.T, s *stage, iam object) {
	t.Helper()
	dir := t.TempDir()
	operator := object{
		"name":        "operator",
		"actions":     []string{"Admin"},
		"credentials": []object{{"accessKey": operatorKey, "secretKey": operatorSecret}},
	}
	for name, content := range map[string]object{"iam.json": iam, "s3.json": {"identities": []object{operator}}} {
		text, err := json.Marshal(content)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	must(t, os.WriteFile(filepath.Join(dir, "ca.pem"), s.in.CA, 0o600))

	var log bytes.Buffer
	// SeaweedFS leaves sockets with fixed names in /tmp, so it gets its own. That may hide the program's path.
	const withOwnTmp = `exec 3<"$0"; mount -t tmpfs tmpfs /tmp; exec /proc/self/fd/3 "$@"`
	cmd := exec.Command("sh", "-ec", withOwnTmp, filepath.Join(s.tools, "server/bin/weed"),
		"-logtostderr", "server", "-dir=/tmp", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=16", "-volume.max=100", "-volume.port=8081",
		"-s3", "-s3.ip.bind="+s.in.Addr.String(), fmt.Sprint("-s3.port=", s3Port), "-s3.port.iceberg=0",
		"-s3.config=s3.json", "-s3.iam.config=iam.json")
	cmd.Dir = dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=/tmp", "SSL_CERT_FILE=ca.pem"}
	cmd.Stdout = &log
	cmd.Stderr = &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	must(t, s.in.Do(cmd.Start))
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("SeaweedFS has logged:\n%s", &log)
		}
	})

	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	harness.Within(t, time.Minute, "SeaweedFS responds", func() bool {
		response, err := client.Get("http://" + s.address(s3Port) + "/healthz")
		if err != nil {
			return false
		}
		response.Body.Close()
		return response.StatusCode == http.StatusOK
	})
}
