package identity

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"ecs/internal/task"
	"ecs/proto/api"
)

const roleVariable = "AWS_ROLE_ARN"

// Admit completes the identities google and aws of a new task. secretEnv has the task's own secret variables. Refusals
// are *task.Error.
func (s Settings) Admit(t *task.Task, secretEnv []string) error {
	t.Spec.Identities = slices.Clone(t.Spec.Identities) // a retry or a fork shares them with its original
	for i := range t.Spec.Identities {
		switch id := &t.Spec.Identities[i]; {
		case id.IsCloud(task.IdentityGoogle):
			if id.HasDefault {
				id.Audience = s.GoogleProvider
			}
			id.TokenURL = s.GoogleTokenURL
			if id.Audience == "" {
				return refusal(i, "needs the setting identity_google_provider; an admin gets the commands with "+
					"`ecsctl identity setup google`, or you can name a provider as google=PROVIDER")
			}
		case id.IsCloud(task.IdentityAWS):
			id.Audience = cmp.Or(id.Audience, api.AWSAudience)
			if s.AWSRolePrefix == "" && !namesRole(&t.Spec, secretEnv) {
				return refusal(i, "needs the setting identity_aws_role_prefix; an admin gets the commands with "+
					"`ecsctl identity setup aws`, or you can name a role in the variable "+roleVariable)
			}
		}
	}
	return nil
}

func namesRole(s *task.Spec, secretEnv []string) bool {
	isRole := func(use task.SecretUse) bool { return use.Variable == roleVariable }
	hasValue := task.SetsVariable(slices.Concat(s.Env, secretEnv), roleVariable)
	return hasValue || slices.ContainsFunc(s.StoredSecrets, isRole)
}

func refusal(entry int, text string) error {
	fault := task.Fault{Pointer: fmt.Sprintf("/identity/%d", entry), Detail: text}
	const message = "the task cannot get its identity"
	return &task.Error{Code: task.CodeInvalidTask, Message: message, Faults: []task.Fault{fault}}
}

// Variables returns the variables, as KEY=value, that make the libraries of Google and AWS use a task's tokens.
func (i *Issuer) Variables(t *task.Task) (variables []string) {
	for _, id := range t.Spec.Identities {
		switch {
		case id.IsCloud(task.IdentityGoogle):
			variables = append(variables,
				"GOOGLE_APPLICATION_CREDENTIALS="+pathOf(task.GoogleConfigFile),
				"CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE="+pathOf(task.GoogleConfigFile))
		case id.IsCloud(task.IdentityAWS):
			variables = append(variables,
				"AWS_WEB_IDENTITY_TOKEN_FILE="+pathOf(id.Name),
				"AWS_ROLE_SESSION_NAME="+string(t.ID),
				// Without a region, the libraries would wait for the metadata server, which no task can reach.
				"AWS_EC2_METADATA_DISABLED=true")
			if role := i.settings().AWSRole(t.Owner); role != "" {
				variables = append(variables, roleVariable+"="+role)
			}
		}
	}
	return variables
}

// Files returns what a container with these tokens has in api.IdentityDir.
func (tokens Tokens) Files(s *task.Spec) task.IdentityFiles {
	files := task.IdentityFiles{}
	for _, id := range s.Identities {
		if token, ok := tokens[id.Name]; ok && !id.HeadersOnly {
			files[id.Name] = token
		}
		if id.IsCloud(task.IdentityGoogle) {
			files[task.GoogleConfigFile] = googleConfig(id)
		}
	}
	return files
}

// googleConfig returns a credential configuration in the format of Google's AIP-4117. It holds no secret.
func googleConfig(id task.Identity) string {
	type source struct {
		File string `json:"file"`
	}
	config, _ := json.Marshal(struct { // strings can always be encoded
		Type      string `json:"type"`
		Audience  string `json:"audience"`
		TokenType string `json:"subject_token_type"`
		TokenURL  string `json:"token_url"`
		Source    source `json:"credential_source"`
	}{
		Type:      "external_account",
		Audience:  id.Audience,
		TokenType: "urn:ietf:params:oauth:token-type:jwt",
		TokenURL:  id.TokenURL,
		Source:    source{File: pathOf(id.Name)},
	})
	return string(config)
}

func pathOf(name string) string { return api.IdentityDir + "/" + name }
