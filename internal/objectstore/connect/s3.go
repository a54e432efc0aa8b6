package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/location"
)

// usualRegion is what Amazon's tools assume, and what most other servers expect or ignore.
const usualRegion = "us-east-1"

// s3 is the client of a bucket of Amazon S3, or of a server like it.
type s3 struct {
	api            minio.Core
	bucket, region string
	keys           *renewed[credentials.Value]
	unconditional  atomic.Bool // the server does not implement If-None-Match
}

func openS3(at location.Location, file string, transport http.RoundTripper) (*s3, error) {
	endpoint, err := url.Parse(cmp.Or(at.Endpoint, "https://s3.amazonaws.com"))
	if err != nil {
		return nil, err
	}
	// Without a region the library would ask for it, and agents have no permission to do so.
	s := &s3{bucket: at.Bucket, region: cmp.Or(at.Region, s3utils.GetRegionFromURL(*endpoint), usualRegion)}
	s.keys = &renewed[credentials.Value]{fetch: func() (credentials.Value, time.Time, error) {
		keys, err := findAWSKeys(file, at.Endpoint == "")
		return keys, keys.Expiration, err
	}}
	s.api.Client, err = minio.New(endpoint.Host, &minio.Options{Secure: endpoint.Scheme == "https", Region: s.region,
		Creds: credentials.New(lastKeys{s.keys}), Transport: toRegion{s, transport}, MaxRetries: 1}) // it counts the first try
	return s, err
}

// lastKeys gives the library the keys that each method has fetched before it calls the library.
type lastKeys struct{ keys *renewed[credentials.Value] }

func (l lastKeys) IsExpired() bool                      { return true }
func (l lastKeys) Retrieve() (credentials.Value, error) { return l.keys.last.Load().value, nil }
func (l lastKeys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return l.Retrieve()
}

func (s *s3) Create(ctx context.Context, key string, data []byte) error {
	if _, err := s.keys.get(ctx); err != nil {
		return err
	}
	conditional := !s.unconditional.Load()
	err := s.put(ctx, key, data, conditional)
	if conditional && minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented {
		if err = s.put(ctx, key, data, false); err == nil {
			s.unconditional.Store(true)
		}
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed {
		return objectstore.ErrExists
	}
	return s.explain(err)
}

func (s *s3) put(ctx context.Context, key string, data []byte, conditional bool) error {
	body := &loan{data: data}
	defer body.end()
	// The objects contain checksums, and a SHA-256 would take longer than the transfer.
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if conditional {
		options.SetMatchETagExcept("*")
	}
	_, err := s.api.PutObject(ctx, s.bucket, key, body, int64(len(data)), "", "", options)
	return err
}

func (s *s3) Read(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if _, err := s.keys.get(ctx); err != nil {
		return nil, err
	}
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, _, header, err := s.api.GetObject(ctx, s.bucket, key, options)
	switch answer := minio.ToErrorResponse(err); {
	case err == nil:
		return rangeOf(body, header, offset, length)
	case answer.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return http.NoBody, nil
	case answer.Code == minio.NoSuchKey:
		return nil, objectstore.ErrNotFound
	}
	return nil, s.explain(err)
}

func (s *s3) List(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if _, err := s.keys.get(ctx); err != nil {
			yield("", err)
			return
		}
		for object := range s.api.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix}) {
			if !yield(object.Key, s.explain(object.Err)) || object.Err != nil {
				return
			}
		}
		if err := ctx.Err(); err != nil { // the library then ends the list as if it were complete
			yield("", err)
		}
	}
}

func (s *s3) Delete(ctx context.Context, key string) error {
	if _, err := s.keys.get(ctx); err != nil {
		return err
	}
	err := s.api.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return objectstore.ErrNotFound
	}
	return s.explain(err)
}

// explain adds the remedy to an answer of the server.
func (s *s3) explain(err error) error {
	answer, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok || answer.StatusCode == 0 {
		if request, ok := errors.AsType[*url.Error](err); ok && request.Err.Error() == "Connection closed by foreign host "+request.URL+". Retry again." {
			return errors.New("the server has closed the connection") // the library's text has the object's name
		}
		return err
	}
	var remedy string
	switch {
	case answer.Region != "" && answer.Region != s.region:
		remedy = fmt.Sprintf("The bucket is not in the region %s. Add the option region=%.64s to the setting object_store", s.region, answer.Region)
	case answer.Code == "PermanentRedirect", answer.Code == minio.AuthorizationHeaderMalformed, answer.Code == "IllegalLocationConstraintException":
		remedy = fmt.Sprintf("If the bucket is not in the region %s, add the option region=REGION to the setting object_store", s.region)
	case answer.Code == "RequestTimeTooSkewed":
		remedy = "Correct the clock of this machine"
	case answer.StatusCode == http.StatusNotFound:
		remedy = createTheBucket
	case answer.StatusCode == http.StatusForbidden && s.keys.last.Load().value.SignerType.IsAnonymous():
		remedy = "This node has no credentials. Name a file with them in its setting object_store_credentials"
	case answer.StatusCode == http.StatusForbidden:
		remedy = checkCredentials
	}
	return refusal(answer.StatusCode, answer.Error(), remedy)
}
