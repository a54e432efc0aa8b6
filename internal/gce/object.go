package gce

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
)

// Object returns the content of an object in a bucket. The error is fs.ErrNotExist if there
// is none. The service account needs the permission storage.objects.get.
func Object(ctx context.Context, bucket, name string) ([]byte, error) {
	at := base("storage/v1", "https://storage.googleapis.com/storage/v1/") + fmt.Sprintf("b/%s/o/%s?alt=media", url.PathEscape(bucket), url.PathEscape(name))
	text, err := call(ctx, http.MethodGet, at, nil)
	if refused, ok := errors.AsType[*APIError](err); ok && refused.Status == http.StatusNotFound {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("read gs://%s/%s: %w%s", bucket, name, err, permission(err, "storage.objects.get"))
	}
	return text, nil
}
