package api

import (
	"bytes"
	"errors"
	"io"
	"net/http"
)

// bodyStartBytes is how much of a body Route.LimitBody gets to see.
const bodyStartBytes = 128 << 10

// readBody reads a request's body, within the route's limits.
func (r Route) readBody(w http.ResponseWriter, req *http.Request) ([]byte, error) {
	whole := http.MaxBytesReader(w, req.Body, r.MaxBytes)
	if r.LimitBody == nil {
		return readAll(whole)
	}
	start, err := readAll(io.LimitReader(whole, bodyStartBytes))
	if err != nil || len(start) < bodyStartBytes {
		return start, err
	}
	// A client that is still sending may miss an early answer, so a refused body is read to its end too.
	defer io.Copy(io.Discard, whole) //nolint:errcheck // The answer is the same either way.
	limit, err := r.LimitBody(start)
	if err != nil {
		return nil, BadRequest(err)
	}
	return readAll(http.MaxBytesReader(w, io.NopCloser(io.MultiReader(bytes.NewReader(start), whole)), limit))
}

func readAll(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(r)
	if err == nil {
		return body, nil
	}
	status := http.StatusBadRequest
	if _, long := errors.AsType[*http.MaxBytesError](err); long {
		status = http.StatusRequestEntityTooLarge
	}
	return nil, problem(status, "cannot read the request body", err.Error())
}
