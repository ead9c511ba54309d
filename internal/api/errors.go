package api

import (
	"fmt"
	"net/http"

	"github.com/haven-ha/haven/internal/client"
)

// BadRequest returns an error that is answered with status 400.
func BadRequest(err error) error {
	return &client.Error{Title: "bad request", Status: http.StatusBadRequest, Detail: err.Error(), Causes: client.CausesOf(err)}
}

// Refused returns an error that is answered with status 409: the request is valid, but cannot be carried out now.
// The answer has the causes of an error that the format wraps with %w.
func Refused(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &client.Error{Title: "refused", Status: http.StatusConflict, Detail: err.Error(), Causes: client.CausesOf(err)}
}
