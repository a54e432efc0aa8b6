package batches

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"mime"
	"mime/multipart"

	"ecs/control/api/route"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// formBuffer is how much of a form is read at once. Package multipart reads only 4 KiB.
	formBuffer = 64 << 10
	// maxPartHeader limits the header of a part, for which package multipart would use up to 10 MiB.
	maxPartHeader = 32 << 10
)

// formParts iterates over the contents of the parts of a multipart/form-data body. Each can be read until the
// next one is taken. All errors are refusals for the caller.
func formParts(contentType string, body io.Reader) iter.Seq2[io.Reader, error] {
	return func(yield func(io.Reader, error) bool) {
		kind, params, _ := mime.ParseMediaType(contentType) // after an error there is no boundary
		if kind != "multipart/form-data" || params["boundary"] == "" {
			yield(nil, route.Refusal(api.CodeMediaType, "send the files as multipart/form-data, with one tar for each item, as curl -F tar=@0.tar -F tar=@1.tar does"))
			return
		}
		limited := &io.LimitedReader{R: bufio.NewReaderSize(body, formBuffer)}
		form := multipart.NewReader(limited, params["boundary"])
		for count := 0; ; count++ {
			limited.N = maxPartHeader
			part, err := form.NextRawPart()
			switch {
			case limited.N == 0:
				err = errors.New("the header of a part is missing or too long")
			case err == io.EOF && count > 0: // a wrapped io.EOF means that the form is incomplete
				return
			case err == io.EOF:
				err = errors.New("it has no part")
			case err == nil && count == api.MaxItemsPerUpload:
				err = route.Refusal(api.CodeTooLarge, fmt.Sprintf("one request may have the files of at most %d items", api.MaxItemsPerUpload))
			}
			if err != nil {
				yield(nil, badForm(err))
				return
			}
			if limited.N = math.MaxInt64; !yield(formPart{part}, nil) {
				return
			}
			_ = part.Close() // skips the rest; an error comes again with the next part
		}
	}
}

// formPart turns the errors of a part into refusals.
type formPart struct{ from io.Reader }

func (p formPart) Read(into []byte) (int, error) {
	n, err := p.from.Read(into)
	if err != nil && err != io.EOF {
		err = badForm(err)
	}
	return n, err
}

func badForm(err error) error {
	if refusal, ok := errors.AsType[*task.Error](err); ok {
		return refusal
	}
	return route.Refusal(api.CodeBadRequest, fmt.Sprintf("the body is not valid multipart/form-data: %.200s", err))
}
