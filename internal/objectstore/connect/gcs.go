package connect

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"net/http"
	"strings"

	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"

	"ecs/internal/gce"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/location"
)

// gcs is the client of a bucket of Google Cloud Storage.
type gcs struct {
	objects *storage.ObjectsService
	bucket  string
}

func openGCS(at location.Location, file string) (*gcs, error) {
	base := cmp.Or(gce.Endpoint("storage/v1"), "https://storage.googleapis.com/storage/v1/")
	if at.Endpoint != "" {
		base = at.Endpoint + "/storage/v1/"
	}
	client := &http.Client{Transport: newAuthorizer(at, file),
		// The token would go to the other server too.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	service, err := storage.NewService(context.Background(), option.WithHTTPClient(client), option.WithEndpoint(base))
	if err != nil {
		return nil, err
	}
	return &gcs{service.Objects, at.Bucket}, nil
}

func (g *gcs) Create(ctx context.Context, key string, data []byte) error {
	body := &loan{data: data}
	defer body.end()
	// This checksum costs almost nothing, and makes the server refuse an object that was damaged on its way.
	sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	_, err := g.objects.Insert(g.bucket, &storage.Object{Name: key, Crc32c: base64.StdEncoding.EncodeToString(sum)}).
		Media(body, googleapi.ChunkSize(0), googleapi.ContentType("application/octet-stream")). // one request, and no buffer
		IfGenerationMatch(0).Fields("name").Context(ctx).Do()
	status, message := googleAnswer(err)
	// Replacing an object needs the permission to delete it, which Google may check before the condition.
	replaces := strings.Contains(message, "storage.objects.delete") && !strings.Contains(message, "storage.objects.create")
	// Google also answers 412 if a policy of the organization or of the bucket forbids a request.
	unmet := strings.Contains(strings.ReplaceAll(strings.ToLower(message), "-", ""), "precondition")
	if status == http.StatusPreconditionFailed && unmet || status == http.StatusForbidden && replaces {
		return objectstore.ErrExists
	}
	return explainGoogle(err)
}

func (g *gcs) Read(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	call := g.objects.Get(g.bucket, key).Context(ctx)
	call.Header().Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	answer, err := call.Download()
	switch status, _ := googleAnswer(err); {
	case err == nil:
		return rangeOf(answer.Body, answer.Header, offset, length)
	case status == http.StatusRequestedRangeNotSatisfiable:
		return http.NoBody, nil
	case status == http.StatusNotFound:
		return nil, objectstore.ErrNotFound
	}
	return nil, explainGoogle(err)
}

func (g *gcs) List(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		call := g.objects.List(g.bucket).Prefix(prefix).Delimiter("/").Fields("items/name", "prefixes", "nextPageToken").Context(ctx)
		for {
			page, err := call.Do()
			if err != nil {
				yield("", explainGoogle(err))
				return
			}
			keys := page.Prefixes
			for _, object := range page.Items {
				keys = append(keys, object.Name)
			}
			for _, key := range keys {
				if !yield(key, nil) {
					return
				}
			}
			if page.NextPageToken == "" {
				return
			}
			call.PageToken(page.NextPageToken)
		}
	}
}

func (g *gcs) Delete(ctx context.Context, key string) error {
	err := g.objects.Delete(g.bucket, key).Context(ctx).Do()
	if status, _ := googleAnswer(err); status == http.StatusNotFound {
		return objectstore.ErrNotFound
	}
	return explainGoogle(err)
}

// googleAnswer returns the status and the message of a refusal, or 0 for another error.
func googleAnswer(err error) (status int, message string) {
	answer, ok := errors.AsType[*googleapi.Error](err)
	if !ok {
		return 0, ""
	}
	var body struct{ Error struct{ Message string } }
	_ = json.Unmarshal([]byte(answer.Body), &body) // the library does not parse it for downloads, where it may be plain text
	return answer.Code, cmp.Or(body.Error.Message, answer.Body, http.StatusText(answer.Code))
}

// explainGoogle adds the remedy to an answer of the server.
func explainGoogle(err error) error {
	switch status, message := googleAnswer(err); status {
	case 0:
		return err
	case http.StatusNotFound:
		return refusal(status, message, createTheBucket)
	case http.StatusUnauthorized, http.StatusForbidden:
		return refusal(status, message, checkCredentials)
	default:
		return refusal(status, message, "")
	}
}
