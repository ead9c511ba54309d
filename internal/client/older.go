package client

import (
	"errors"
	"net/http"
	"strings"
)

// noRoute is the prefix of an agent's error detail for an unknown path. With older agents, only this text
// distinguishes that error from a missing host or VM, so it must not be reworded.
const noRoute = "there is no route /"

// ExplainOlderAgent turns an error about an unknown route or request field into advice to finish the upgrade.
// It keeps the HTTP status, and returns other errors unchanged.
func ExplainOlderAgent(err error, agent string) error {
	answer, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	field, unknownField := strings.CutPrefix(answer.Detail, "json: unknown field ")
	emptyName := strings.Contains(answer.Detail, "/;") // No version has such a route.
	var lacks string
	switch {
	case answer.Status == http.StatusNotFound && strings.HasPrefix(answer.Detail, noRoute) && !emptyName, answer.Status == http.StatusMethodNotAllowed:
		lacks = "this command"
	case answer.Status == http.StatusBadRequest && unknownField:
		lacks = "the option " + field
	default:
		return err
	}
	return &Error{Problem{
		Title: "not supported", Status: answer.Status,
		Detail: agent + " runs an older version of Haven, which lacks " + lacks + ". Finish the upgrade first; 'haven doctor' shows which versions differ",
	}}
}
