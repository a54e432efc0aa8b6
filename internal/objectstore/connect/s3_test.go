package connect_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/test/fake/store"
)

// behind returns a client of a server in front of which a handler stands. That returns whether it has answered.
func behind(t *testing.T, credentials string, front func(http.ResponseWriter, *http.Request) bool) objectstore.Store {
	server := store.New(t)
	return open(t, "s3://"+store.Bucket+"?endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
		if !front(w, r) {
			server.ServeHTTP(w, r)
		}
	}), credentials)
}

func refuseS3(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	return true
}

func TestS3CreatesWithOneRequestAndNoOtherPermission(t *testing.T) {
	var requests atomic.Int64
	s := behind(t, write(t, awsFile), func(w http.ResponseWriter, r *http.Request) bool {
		requests.Add(1)
		if r.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD" || r.Header.Get("Content-Md5") != "" {
			t.Errorf("the payload was hashed: %v", r.Header)
		}
		return r.Method != http.MethodPut && refuseS3(w, http.StatusForbidden, "AccessDenied")
	})
	must(t, s.Create(t.Context(), "c/t/o", []byte("x")))
	if err := s.Create(t.Context(), "c/t/o", []byte("x")); !errors.Is(err, objectstore.ErrExists) || requests.Load() != 2 {
		t.Errorf("the second Create: %v, after %d requests", err, requests.Load())
	}
}

func TestS3WithoutConditionsIsAskedForThemOnce(t *testing.T) {
	var refused atomic.Int64
	s := behind(t, "", func(w http.ResponseWriter, r *http.Request) bool {
		return r.Header.Get("If-None-Match") != "" && refused.Add(1) > 0 && refuseS3(w, http.StatusNotImplemented, "NotImplemented")
	})
	for _, name := range []string{"a", "b"} {
		must(t, s.Create(t.Context(), name, []byte(name)))
		if got, err := read(t.Context(), s, name, 0, 9); got != name || refused.Load() != 1 {
			t.Errorf("read %q, %v, after %d refusals", got, err, refused.Load())
		}
	}
}

func TestS3NamesTheRemedy(t *testing.T) {
	wantFailures(t, open(t, "s3://missing?endpoint="+store.New(t).Endpoint, ""), "Create the bucket")
	wantFailures(t, behind(t, "", func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		return refuseS3(w, http.StatusMovedPermanently, "PermanentRedirect")
	}), "region=eu-west-1")
	denied := func(w http.ResponseWriter, _ *http.Request) bool {
		return refuseS3(w, http.StatusForbidden, "AccessDenied")
	}
	wantFailures(t, behind(t, "", denied), "has no credentials")
	wantFailures(t, behind(t, write(t, awsFile), denied), "their permissions")
}

func TestAFailingStoreIsAskedOnceAndWorksAgain(t *testing.T) {
	server := store.New(t)
	s := open(t, server.URL, "")
	server.Set(store.Failing)
	wantFailures(t, s, "503")
	if got := server.Requests(); got["PUT"] != 1 || got["GET"] != 2 || got["DELETE"] != 1 || len(got) != 3 {
		t.Errorf("the requests were %v", got)
	}
	server.Set(store.Mute)
	wantFailures(t, s, "closed the connection")
	if err := s.Create(t.Context(), "c/t/o", []byte("x")); err == nil {
		t.Error("Create has succeeded without an answer")
	}
	server.Set(store.Working)
	if err := s.Create(t.Context(), "c/t/o", []byte("x")); !errors.Is(err, objectstore.ErrExists) {
		t.Errorf("after an answer was lost: %v", err)
	}
}

// eachBucket runs a test with a client of each kind of bucket, whose server is handler.
func eachBucket(t *testing.T, handler http.HandlerFunc, test func(*testing.T, objectstore.Store)) {
	for _, scheme := range []string{"s3", "gs"} {
		t.Run(scheme, func(t *testing.T) { test(t, open(t, scheme+"://bucket?endpoint="+serve(t, handler), "")) })
	}
}

func TestAProxyWithoutItsServerLosesNoObject(t *testing.T) {
	eachBucket(t, http.NotFound, func(t *testing.T, s objectstore.Store) { wantFailures(t, s, "404") })
}

func TestAnAnswerWithoutTheRangeIsRefused(t *testing.T) {
	eachBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		fmt.Fprint(w, "0123456789")
	}, func(t *testing.T, s objectstore.Store) {
		if got, err := read(t.Context(), s, "o", 5, 2); err == nil {
			t.Errorf("read %q", got)
		}
	})
}

func TestACutAnswerDoesNotLookLikeAShortObject(t *testing.T) {
	eachBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		w.Header().Set("Content-Length", "10")
		fmt.Fprint(w, "01234")
	}, func(t *testing.T, s objectstore.Store) {
		if got, err := read(t.Context(), s, "o", 0, 10); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

// With the race detector this also shows that the data is not read after Create has returned.
func TestCreateLeavesAServerThatHangs(t *testing.T) {
	for _, scheme := range []string{"s3", "gs"} {
		ctx, cancel := context.WithCancel(t.Context())
		s := open(t, scheme+"://bucket?endpoint="+serve(t, func(http.ResponseWriter, *http.Request) {
			cancel()
			<-t.Context().Done()
		}), "")
		data := make([]byte, objectstore.PartBytes)
		if err := s.Create(ctx, "o", data); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", scheme, err)
		}
		clear(data)
	}
}

func TestS3SignsWithTheFirstKeysThatItFinds(t *testing.T) {
	want := func(credentials, signature string) {
		t.Helper()
		must(t, behind(t, credentials, func(_ http.ResponseWriter, r *http.Request) bool {
			if got := r.Header.Get("Authorization"); !strings.Contains(got, signature) || signature == "" && got != "" {
				t.Errorf("signed with %q, want %q", got, signature)
			}
			return false
		}).Create(t.Context(), "o", []byte("x")))
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the metadata server was asked") }))
	want("", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", write(t, awsFile+"[other]\naws_access_key_id=OTHER\naws_secret_access_key=s"))
	want("", "Credential=FILEKEY/")
	t.Setenv("AWS_PROFILE", "other")
	want("", "Credential=OTHER/")
	t.Setenv("AWS_ACCESS_KEY_ID", "ENVKEY")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	want("", "Credential=ENVKEY/")
	want(write(t, awsFile), "Credential=FILEKEY/")
	want(write(t, awsFile), "/us-east-1/s3/")
}

func TestFilesOfCredentialsAreExplainedAndNotQuoted(t *testing.T) {
	for _, c := range []struct{ scheme, content, want string }{
		{"s3", awsFile, ""},
		{"", awsFile, ""},
		{"", googleFile(t, "http://127.0.0.1:1"), ""},
		{"gs", "\ufeff" + googleFile(t, "http://127.0.0.1:1"), ""},
		{"gs", awsFile, "JSON key of a service account"},
		{"gs", "{\n\"private_key\": hidden}", "line 2"},
		{"gs", `{"type": "service_account", "private_key": "hidden"}`, "missing or damaged"},
		{"gs", `{"type": "other"}`, "JSON key of a service account"},
		{"s3", `{"type": "service_account"}`, "credentials for gs://"},
		{"s3", "", "no access key"},
		{"s3", "aws_access_key_id = hidden", "no secret key"},
		{"s3", "Access key ID,Secret access key\nID,hidden\n", "line 1"},
		{"s3", awsFile + "aws_secret_access_key = hidden2", "line 4"},
		{"s3", strings.Replace(awsFile, "default", "a", 1) + strings.Replace(awsFile, "default", "b", 1), "AWS_PROFILE"},
		{"file", awsFile, "needs no credentials"},
	} {
		err := connect.CheckCredentials(c.scheme, write(t, c.content))
		if text := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(text, c.want) || strings.Contains(text, "hidden") {
			t.Errorf("%s, %.60q: got %v, want %q", c.scheme, c.content, err, c.want)
		}
	}
}
