package api

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"net/http"
)

// requestOptions give the bytes of encoding/json, except that text which is not UTF-8 is an error. That package would
// replace such bytes with U+FFFD, and so run another command, or pass another password.
var requestOptions = json.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsontext.AllowInvalidUTF8(false),
	jsonv1.ReportErrorsWithLegacySemantics(false), // those errors do not say where the text is
)

// encode returns a request as JSON. If it has text that is not UTF-8, the error is a *Problem like the one with which
// the service refuses such a body. The error names the member, but not its value, which may be a secret.
func encode(request any, options ...json.Options) ([]byte, error) {
	body, err := json.Marshal(request, requestOptions, json.JoinOptions(options...))
	invalid, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return body, err
	}
	fault := Fault{
		Pointer: string(invalid.JSONPointer),
		Detail:  "contains bytes that are not UTF-8: convert the text to UTF-8, and send other data in a file or as base64",
	}
	const title = "The request cannot be sent"
	return nil, &Problem{Title: title, Status: http.StatusBadRequest, Code: CodeBadRequest, Errors: []Fault{fault}}
}
