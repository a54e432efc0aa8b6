package connect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	profileVariable = "AWS_PROFILE"
	awsFormat       = `want the lines "[default]", "aws_access_key_id = ID" and "aws_secret_access_key = SECRET"`
)

var errNoKeys = errors.New("it has no access key")

// findAWSKeys returns the keys in file. Without a file it looks where Amazon's tools do. The identity
// of an instance is only good for Amazon's own servers, so others are called anonymously instead.
func findAWSKeys(file string, amazon bool) (credentials.Value, error) {
	if file != "" {
		return readAWSKeys(file, true)
	}
	if keys, err := new(credentials.EnvAWS).RetrieveWithCredContext(nil); err != nil || !keys.SignerType.IsAnonymous() {
		return keys, err
	}
	if file = os.Getenv("AWS_SHARED_CREDENTIALS_FILE"); file != "" {
		if keys, err := readAWSKeys(file, false); !errors.Is(err, errNoKeys) && !errors.Is(err, fs.ErrNotExist) {
			return keys, err
		}
	} else if home, err := os.UserHomeDir(); err == nil {
		// The units of the daemons hide the home directories.
		keys, err := readAWSKeys(filepath.Join(home, ".aws", "credentials"), false)
		if !errors.Is(err, errNoKeys) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return keys, err
		}
	}
	if !amazon {
		return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
	}
	keys, err := awsIdentity()
	if err != nil {
		return keys, fmt.Errorf("this node has no credentials for S3, and got none for its instance (%w). Name a file with them in its setting object_store_credentials", err)
	}
	return keys, nil
}

// awsIdentity returns temporary keys for the role of this instance, container or pod.
func awsIdentity() (credentials.Value, error) {
	role := credentials.IAM{Client: identityClient}
	if cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) == "" {
		if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
			return credentials.Value{}, errors.New("AWS_EC2_METADATA_DISABLED is set")
		}
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	return role.RetrieveWithCredContext(nil)
}

func readAWSKeys(path string, own bool) (keys credentials.Value, err error) {
	content, err := readCredentials(path)
	if err == nil {
		keys, err = parseAWSCredentials(content, os.Getenv(profileVariable), own)
	}
	if err != nil {
		return keys, fmt.Errorf("read the credentials in %s: %w", path, err)
	}
	return keys, nil
}

// parseAWSCredentials returns the keys of a profile in a shared credentials file. If the file is the
// node's own, its only profile may have any name. The library's parser does not serve, because its
// errors quote lines with secrets, and because it reads only UTF-8.
func parseAWSCredentials(content, profile string, own bool) (credentials.Value, error) {
	if isJSON(content) {
		return credentials.Value{}, errors.New("it is JSON, like the credentials for gs://. For s3://, " + awsFormat)
	}
	profiles, err := parseProfiles(content)
	if err != nil {
		return credentials.Value{}, err
	}
	names := slices.Sorted(maps.Keys(profiles))
	if own && len(names) == 1 {
		profile = names[0]
	}
	profile = cmp.Or(profile, "default")
	values := profiles[profile]
	keys := credentials.Value{AccessKeyID: values["aws_access_key_id"], SecretAccessKey: values["aws_secret_access_key"],
		SessionToken: values["aws_session_token"], SignerType: credentials.SignatureV4}
	switch {
	case values == nil && len(names) > 0:
		err = fmt.Errorf("%w for the profile [%s]. Rename one of its profiles, or choose one with %s", errNoKeys, profile, profileVariable)
	case keys.AccessKeyID == "":
		err = fmt.Errorf("%w: %s", errNoKeys, awsFormat)
	case keys.SecretAccessKey == "":
		err = errors.New("it has no secret key: " + awsFormat)
	case strings.ContainsFunc(keys.AccessKeyID+keys.SessionToken, func(r rune) bool { return r <= ' ' || r > '~' }):
		err = errors.New("the access key or the session token contains a space or a character that is not ASCII. Copy it again")
	}
	return keys, err
}

// parseProfiles returns the values of each profile. Those before the first heading belong to the
// default profile, so the lines may also be assignments of variables, as consoles show them.
func parseProfiles(content string) (map[string]map[string]string, error) {
	profiles := make(map[string]map[string]string)
	profile := "default"
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n", "\t", " ").Replace(content), "\n") {
		line, _, _ = strings.Cut(" "+line, " #")
		line, _, _ = strings.Cut(line, " ;")
		line = strings.TrimSpace(line)
		split := strings.IndexAny(line, "=:")
		switch {
		case line == "":
		case line[0] == '[' && line[len(line)-1] == ']':
			profile = strings.TrimSpace(strings.TrimPrefix(line[1:len(line)-1], "profile "))
		case split < 0:
			return nil, fmt.Errorf("line %d is neither a heading nor a value: %s", i+1, awsFormat)
		default:
			name, value := strings.ToLower(strings.TrimSpace(strings.TrimPrefix(line[:split], "export "))), strings.TrimSpace(line[split+1:])
			if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
				value = value[1 : n-1]
			}
			if profiles[profile] == nil {
				profiles[profile] = make(map[string]string)
			}
			if old, set := profiles[profile][name]; set && old != value && strings.HasPrefix(name, "aws_") {
				return nil, fmt.Errorf("line %d gives a key of its profile a second value. Remove one of them", i+1)
			}
			profiles[profile][name] = value
		}
	}
	return profiles, nil
}
