package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/haven-ha/haven/internal/client"
)

// PathDocument is where an agent describes its API.
const PathDocument = "/v1/openapi.json"

// WithOpenAPI returns the routes with one more, which describes them all as an OpenAPI
// 3.1 document. Routes between hosts are left out of it.
func WithOpenAPI(version string, routes []Route) []Route {
	doc := sync.OnceValue(func() json.RawMessage { return describe(version, routes) }) // built lazily, as it is rarely requested
	self := Route{
		Pattern: "GET " + PathDocument, Access: AccessViewer, Summary: "This description, as an OpenAPI 3.1 document.", Answer: map[string]any{},
		Serve: func(context.Context, *Call) (any, error) { return doc(), nil },
	}
	routes = append(routes, self)
	return routes
}

const about = `The API that every agent of a Haven cluster serves. Reads are answered for the whole
cluster, writes are carried out by the master, whichever agent is asked. Fields and
routes may be added within v1; none is taken away or changes its meaning. Ignore what
you do not know in answers; a field that an agent does not know in a request is refused.`

// object is a JSON object in the document.
type object = map[string]any

func describe(version string, routes []Route) json.RawMessage {
	s := newSchemas()
	paths := map[string]object{}
	for _, r := range routes {
		if r.Access == AccessHost {
			continue
		}
		method, path, _ := strings.Cut(r.Pattern, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = s.operation(r, path)
	}
	problem := object{"schema": s.of(client.Problem{})}
	doc := object{
		"openapi": "3.1.0",
		"info":    object{"title": "Haven", "version": version, "description": about},
		"paths":   paths,
		"components": object{
			"schemas":   s.all,
			"responses": object{"Problem": object{"description": "The request failed; the body says why (RFC 9457).", "content": object{problemType: problem}}},
			"securitySchemes": object{
				"certificate": object{"type": "mutualTLS", "description": "A client certificate from 'haven pki client'."},
				"token":       object{"type": "http", "scheme": "bearer", "description": "A bearer token from 'haven token create'."},
				"session":     object{"type": "apiKey", "in": "cookie", "name": sessionCookie},
			},
		},
		"security": []object{{"certificate": []string{}}, {"token": []string{}}, {"session": []string{}}},
	}
	data, err := json.Marshal(doc)
	if err != nil { // It consists of maps, lists and strings.
		panic(err)
	}
	return data
}

// operation describes one route.
func (s *schemas) operation(r Route, path string) object {
	kind := "application/json"
	if r.Stream != nil {
		kind = "text/event-stream"
	}
	problem := object{"$ref": "#/components/responses/Problem"}
	answers := object{"200": object{"description": "Done.", "content": object{kind: object{"schema": s.of(r.Answer)}}}, "default": problem}
	for _, status := range r.Errors {
		answers[strconv.Itoa(status)] = problem
	}
	params := pathParams(path)
	for _, p := range r.Query {
		params = append(params, queryParam(p))
	}
	if r.paged() {
		params = append(params, queryParam(limitParam), queryParam(afterParam))
	}
	if r.hasETag() {
		answers["304"] = object{"description": "Not modified since the ETag in If-None-Match."}
	}
	op := object{
		"summary": r.Summary, "operationId": operationID(r.Pattern), "responses": answers, "x-haven-role": r.Access.role(),
	}
	if r.Access == AccessPublic {
		op["security"] = []object{}
	}
	if len(params) > 0 {
		op["parameters"] = params
	}
	if r.Body != nil {
		op["requestBody"] = object{"required": true, "content": object{"application/json": object{"schema": s.of(r.Body)}}}
	}
	return op
}

// role returns the name of the minimum role, for the document.
func (n Access) role() string {
	return map[Access]string{AccessViewer: "viewer", AccessOperator: "operator", AccessAdmin: "admin", AccessHost: "host", AccessPublic: "none"}[n]
}

var pathParam = regexp.MustCompile(`\{([a-z_]+)\}`)

func pathParams(path string) (all []object) {
	abouts := map[string]string{
		"host": "The name of a host.", "vm": "A VM's UUID or its name.", "id": "The id of an incident.",
		"action": "The action: status, test, on, off or blink.", "name": "A name from the corresponding list.",
	}
	for _, m := range pathParam.FindAllStringSubmatch(path, -1) {
		all = append(all, object{
			"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}, "description": cmp.Or(abouts[m[1]], "Which one."),
		})
	}
	return all
}

func queryParam(p Param) object {
	return object{"name": p.Name, "in": "query", "required": p.Required, "description": p.Description, "example": p.Example, "schema": object{"type": "string"}}
}

// operationID is a name for generated clients: "GET /v1/vms/{vm}" is get_vms_vm.
func operationID(pattern string) string {
	words := strings.FieldsFunc(strings.ToLower(pattern), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "v1" }), "_")
}

// notServed answers an unmatched request with a problem document. client.ExplainOlderAgent depends on its text.
func (s *server) notServed(w http.ResponseWriter, r *http.Request, unmatched recordedAnswer) {
	if unmatched.status == http.StatusMethodNotAllowed {
		allow := unmatched.head.Get("Allow")
		w.Header().Set("Allow", allow)
		s.writeError(w, r, problem(unmatched.status, "method not allowed", fmt.Sprintf("%.200s takes %s", r.URL.Path, allow)))
		return
	}
	s.writeError(w, r, problem(http.StatusNotFound, "not found", fmt.Sprintf("there is no route %.200s; %s lists all routes", r.URL.Path, PathDocument)))
}
