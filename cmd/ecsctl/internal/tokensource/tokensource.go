// Package tokensource gets the ID token that `ecsctl login` trades for a credential. Its errors never contain a token.
package tokensource

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"ecs/internal/text/textfile"
	"ecs/proto/api"
)

// The sources, as the flag --from and saved contexts name them.
const (
	Gcloud = "gcloud"
	GitHub = "github"
	Stdin  = "stdin"

	envPrefix  = "env:"
	filePrefix = "file:"
)

const (
	tokenVariable  = "ECS_ID_TOKEN"
	githubURL      = "ACTIONS_ID_TOKEN_REQUEST_URL"
	githubPassword = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"

	timeout = 30 * time.Second
)

// Source says where to get a token.
type Source struct {
	From     string // a result of Choose
	Audience string // to ask gcloud or GitHub for; may be empty
	Getenv   func(name string) string
	Stdin    io.Reader
}

// Choose checks the name of a source. If the name is empty, it chooses the source that fits the environment.
func Choose(from string, getenv func(string) string) (string, error) {
	switch {
	case from == "" && getenv(tokenVariable) != "":
		return envPrefix + tokenVariable, nil
	case from == "" && getenv("GITHUB_ACTIONS")+getenv(githubURL) != "":
		return GitHub, nil
	case from == "":
		return Gcloud, nil
	case from == Gcloud || from == GitHub || from == Stdin:
		return from, nil
	}
	if name, ok := strings.CutPrefix(from, envPrefix); ok && name != "" && !strings.Contains(name, ".") {
		return from, nil
	}
	if path, ok := strings.CutPrefix(from, filePrefix); ok && path != "" {
		path, err := filepath.Abs(path) // a renewal may run in another directory
		return filePrefix + path, err
	}
	// The text is not quoted, because it may be the token itself.
	return "", errors.New("--from must be gcloud, github, stdin, env:NAME or file:PATH")
}

// Token returns a token, which is not checked.
func (s Source) Token(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, err := s.read(ctx)
	token := strings.TrimSpace(text)
	switch {
	case err != nil:
	case token == "":
		err = errors.New("it is empty")
	case len(text) > api.MaxIDToken:
		err = fmt.Errorf("it has more than %s, so it is no token", api.Size(api.MaxIDToken))
	case strings.Count(token, ".") != 2 || strings.ContainsAny(token, " \n"):
		// This keeps other secrets, such as an access token, from being sent to the cluster.
		err = errors.New("it is not an ID token, which has three parts with dots between them")
	default:
		return token, nil
	}
	return "", fmt.Errorf("get an ID token from %s: %w", s.From, err)
}

func (s Source) read(ctx context.Context) (string, error) {
	if name, ok := strings.CutPrefix(s.From, envPrefix); ok {
		return s.Getenv(name), nil
	}
	if path, ok := strings.CutPrefix(s.From, filePrefix); ok {
		file, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer file.Close()
		return readLimited(file)
	}
	switch {
	case s.From == Gcloud:
		return s.askGcloud(ctx)
	case s.From == GitHub:
		return s.askGitHub(ctx)
	case s.From == Stdin && s.Stdin != nil:
		return readLimited(s.Stdin)
	}
	return "", errors.New("this source cannot be read again")
}

func readLimited(r io.Reader) (string, error) {
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(r), api.MaxIDToken+1))
	return string(text), err
}

func (s Source) askGcloud(ctx context.Context) (string, error) {
	command := exec.CommandContext(ctx, "gcloud", "auth", "print-identity-token")
	if s.Audience != "" { // only service accounts can choose one
		command.Args = append(command.Args, "--audiences="+s.Audience)
	}
	var complaint bytes.Buffer
	command.Stderr = &complaint
	command.WaitDelay = time.Second // gcloud is a script, whose children may keep its output open
	text, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return "", errors.New("gcloud is not installed; install it, or name another source with --from")
	}
	if err != nil {
		return "", fmt.Errorf("%w: %.1000s", err, strings.Join(strings.Fields(complaint.String()), " "))
	}
	return string(text), nil
}

func (s Source) askGitHub(ctx context.Context) (string, error) {
	address, err := url.Parse(s.Getenv(githubURL))
	if err != nil || address.Host == "" {
		return "", errors.New(githubURL + " is not set; give the job the permission `id-token: write`")
	}
	query := address.Query()
	query.Set("audience", s.Audience)
	address.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+s.Getenv(githubPassword))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var answer struct{ Value string }
	err = json.NewDecoder(io.LimitReader(response.Body, 2*api.MaxIDToken)).Decode(&answer)
	if err != nil || response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("the response has the status %d and no token", response.StatusCode)
	}
	return answer.Value, nil
}
