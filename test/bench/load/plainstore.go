package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"strconv"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/errgroup"

	"ecs/internal/objectstore/location"
)

// These are the part size and the number of parallel parts of the library's own multipart uploads.
const plainPart, plainAtOnce = 16 << 20, 4

// plainStore uses an S3 server as a program would that has no ECS. Everything of a run is below one new prefix.
type plainStore struct {
	at     location.Location
	client *minio.Client
	// inParts stores each part as an object of its own. gofakes3 would collect a whole multipart upload
	// in memory, which would make the plain transfer look slower than it need be.
	inParts bool
}

func openPlainStore(address string, inParts bool) (*plainStore, error) {
	at, err := location.Parse(address)
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(at.Endpoint)
	if err != nil || at.Scheme != location.S3 || at.Endpoint == "" {
		return nil, errors.New("-object-store: want s3://BUCKET?endpoint=URL")
	}
	at.Path = path.Join(at.Path, "bench-"+rand.Text())
	if at.Region == "" {
		at.Region = "us-east-1"
	}
	client, err := minio.New(endpoint.Host, &minio.Options{Secure: endpoint.Scheme == "https", Region: at.Region, Creds: credentials.NewEnvAWS()})
	return &plainStore{at: at, client: client, inParts: inParts}, err
}

// transfer uploads a file and downloads it to another. With hashed, each end computes a SHA-256 meanwhile.
func (s *plainStore) transfer(ctx context.Context, from *os.File, size int64, to string, hashed bool) error {
	part := size
	if s.inParts {
		part = plainPart
	}
	name := func(offset int64) string { return path.Join(s.at.Path, "plain."+strconv.FormatInt(offset, 10)) }
	var sent, received [sha256.Size]byte
	var hashing, sending errgroup.Group
	if hashed {
		hashing.Go(func() (err error) { sent, err = hashOf(io.NewSectionReader(from, 0, size)); return err })
	}
	sending.SetLimit(plainAtOnce)
	for offset := int64(0); offset < size; offset += part {
		sending.Go(func() error {
			content := io.NewSectionReader(from, offset, min(part, size-offset))
			_, err := s.client.PutObject(ctx, s.at.Bucket, name(offset), content, content.Size(), minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
	}
	if err := errors.Join(sending.Wait(), hashing.Wait()); err != nil {
		return fmt.Errorf("upload: %w", err)
	}

	file, err := os.Create(to)
	if err != nil {
		return err
	}
	outputs := []io.Writer{file}
	arrived, arriving := io.Pipe()
	if hashed {
		outputs = append(outputs, arriving)
		hashing.Go(func() (err error) { received, err = hashOf(arrived); return err })
	}
	for offset := int64(0); offset < size && err == nil; offset += part {
		err = s.download(ctx, name(offset), io.MultiWriter(outputs...))
	}
	if err := errors.Join(err, file.Close(), arriving.Close(), hashing.Wait()); err != nil {
		return fmt.Errorf("download: %w", err)
	}
	if sent != received {
		return errors.New("the download has another hash than the upload")
	}
	return nil
}

func (s *plainStore) download(ctx context.Context, name string, to io.Writer) error {
	body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.at.Bucket, name, minio.GetObjectOptions{})
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.CopyBuffer(to, body, make([]byte, copyBlock))
	return err
}

// empty deletes the objects of this run, also those of its clusters.
func (s *plainStore) empty(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	for object := range s.client.ListObjectsIter(ctx, s.at.Bucket, minio.ListObjectsOptions{Prefix: s.at.Path + "/", Recursive: true}) {
		if object.Err != nil {
			return object.Err
		}
		if err := s.client.RemoveObject(ctx, s.at.Bucket, object.Key, minio.RemoveObjectOptions{}); err != nil {
			return err
		}
	}
	return nil
}

const copyBlock = 256 << 10

func hashOf(r io.Reader) (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	_, err = io.CopyBuffer(h, r, make([]byte, copyBlock))
	return [sha256.Size]byte(h.Sum(nil)), err
}
