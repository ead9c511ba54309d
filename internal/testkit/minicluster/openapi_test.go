package minicluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// document is as much of an OpenAPI document as the test needs.
type document struct {
	OpenAPI string                          `json:"openapi"`
	Paths   map[string]map[string]operation `json:"paths"`
	Parts   struct {
		Schemas map[string]json.RawMessage `json:"schemas"`
	} `json:"components"`
}

type operation struct {
	Parameters []parameter
	Responses  map[string]struct {
		Content map[string]struct{ Schema json.RawMessage }
	}
}

type parameter struct {
	Name, In string
	Required bool
}

// schema returns one schema of the document for a validator that knows nothing of
// Haven. A field that the document does not have is an error.
func (d document) schema(t *testing.T, one json.RawMessage) *jsonschema.Resolved {
	t.Helper()
	defs := map[string]any{}
	for name, raw := range d.Parts.Schemas {
		var def map[string]any
		if err := json.Unmarshal(raw, &def); err != nil {
			t.Fatal(err)
		}
		def["additionalProperties"] = false
		defs[name] = def
	}
	data, err := json.Marshal(map[string]any{"allOf": []any{one}, "$defs": defs})
	if err != nil {
		t.Fatal(err)
	}
	var s jsonschema.Schema
	if err := json.Unmarshal([]byte(strings.ReplaceAll(string(data), "#/components/schemas/", "#/$defs/")), &s); err != nil {
		t.Fatal(err)
	}
	r, err := s.Resolve(nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func valid(t *testing.T, what string, schema *jsonschema.Resolved, answer json.RawMessage) {
	t.Helper()
	var v any
	if err := json.Unmarshal(answer, &v); err != nil {
		t.Fatal(err)
	}
	if err := schema.Validate(v); err != nil {
		t.Errorf("%s is not as it is described: %v\n%.3000s", what, err, answer)
	}
}

const skipped = "-"

// asked has what is sent to each route that writes; an act of alice if it says nothing.
var asked = map[string]string{
	"POST /v1/arm":                          ``,
	"POST /v1/disarm":                       ``,
	"POST /v1/fence/cap/reset":              ``,
	"POST /v1/hosts/{host}/fence/{action}":  ``,
	"POST /v1/hosts/{host}/maintenance":     ``,
	"POST /v1/hosts/{host}/maintenance/end": ``,
	"POST /v1/hosts/{host}/release":         ``,
	"POST /v1/hosts/{host}/acknowledge":     ``,
	"POST /v1/hosts/{host}/trust-bmc":       ``,
	"POST /v1/tokens":                       `{"by":"alice","name":"wall","role":"viewer"}`,
	"POST /v1/tokens/{name}/revoke":         ``,
	"POST /v1/certificates/revoke":          `{"by":"alice","name":"bob"}`,
	"POST /v1/roll":                         `{"by":"alice","reboot":true,"dry_run":true}`,
	"POST /v1/roll/confirm":                 ``,
	"POST /v1/cluster/shutdown":             `{"by":"alice","dry_run":true}`,
	"POST /v1/cluster/start":                ``,
	"POST /v1/vms/{vm}/policy":              `{"by":"alice","set":{"priority":"high"}}`,
	"POST /v1/rules":                        `{"by":"alice","file":"dm1zOiB7fQ==","dry_run":true,"prune":true}`, // vms: {}
	// These have nothing to do here. They answer with a problem.
	"POST /v1/hosts/{host}/confirm-dead":  ``,
	"POST /v1/hosts/{host}/fence/release": ``,
	"POST /v1/notify/test":                `{}`,
	"POST /v1/vms/{vm}/firmware/restore":  ``,
	"POST /v1/vms/{vm}/firmware/discard":  ``,
	"POST /v1/vms/{vm}/reboot":            ``,
	"POST /v1/vms/{vm}/retry":             ``,
	"POST /v1/vms/{vm}/shutdown":          ``,
	"POST /v1/vms/{vm}/start":             ``,
	"POST /v1/vms/{vm}/migrate":           `{"by":"alice","to":"nowhere"}`,
	"POST /v1/session/link":               `{}`,
	"POST /v1/session":                    `{"token":"x"}`,
	"POST /v1/config":                     `{"by":"alice","set":{"fencing.limit.count":"3"}}`,
	"POST /v1/config/rollback":            `{"by":"alice","version":1}`,
	"POST /v1/config/adopt":               ``,
	"POST /v1/hosts/{host}/fence/readmit": ``,
	"POST /v1/invitations":                ``,
	"POST /v1/invitations/{host}/revoke":  ``,
	"POST /v1/nfs/setup":                  ``,
	"POST /v1/nfs/enable":                 ``,
	"POST /v1/signer":                     ``,
	"POST /v1/roll/pause":                 ``,
	"POST /v1/roll/resume":                ``,
	"POST /v1/roll/skip":                  ``,
	"POST /v1/roll/cancel":                ``,
	"POST /v1/rebalance":                  ``,
	"POST /v1/rebalance/cancel":           ``,
	"POST /v1/join/preview":               `{}`,
	"POST /v1/join/redeem":                `{}`,
	"POST /v1/join/withdraw":              `{}`,
	// These would take away what the test stands on. They have tests of their own.
	"POST /v1/hosts/{host}/remove":        skipped,
	"POST /v1/keys/install":               skipped,
	"POST /v1/keys/use":                   skipped,
	"POST /v1/keys/remove":                skipped,
	"POST /v1/raft/transfer":              skipped,
	"POST /v1/raft/servers/{host}/remove": skipped,
	"POST /v1/raft/restore":               skipped,
}

// TestAnswersAreAsDescribed holds the OpenAPI document against real agents after a real
// recovery: whatever it describes is there, at the master and at another agent, and
// answers as it says, without a field that it does not have.
func TestAnswersAreAsDescribed(t *testing.T) {
	c, owner := trouble(t)
	owner.PowerOff()
	elsewhere(t, c, owner)
	its := func(in client.Incident) bool { return in.Host == owner.ID && in.Step == haven.StepClosed }
	incidents := until(t, c, "/v1/incidents", "a closed incident", func(all []client.Incident) bool { return slices.ContainsFunc(all, its) })
	incident := incidents[slices.IndexFunc(incidents, its)]
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	master := masterOf(t, c)
	live := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *minicluster.Host) bool { return h == owner || h == master })
	var d document
	if err := api.Get(ctx, live[0].ID, "/v1/openapi.json", &d); err != nil || len(d.Paths) < 30 || d.OpenAPI != "3.1.0" {
		t.Fatalf("%d paths of OpenAPI %s: %v", len(d.Paths), d.OpenAPI, err)
	}
	fill := strings.NewReplacer("{host}", string(live[0].ID), "{vm}", string(vmID(1)), "{id}", string(incident.ID), "{name}", "wall", "{action}", "status")
	problem := d.schema(t, json.RawMessage(`{"$ref":"#/components/schemas/Problem"}`))
	answered := 0
	for _, path := range slices.Sorted(maps.Keys(d.Paths)) {
		for method, op := range d.Paths[path] {
			route := strings.ToUpper(method) + " " + path
			body, known := asked[route]
			content := op.Responses["200"].Content["application/json"]
			if method == "delete" || path == client.PathEvents || body == skipped { // they have tests of their own
				continue
			}
			if method == "post" && !known {
				t.Errorf("%s is described and never asked here", route)
				continue
			}
			if body == "" {
				body = `{"by":"alice","reason":"to see what it answers"}`
			}
			uri := fill.Replace(path)
			for _, p := range op.Parameters {
				if p.In == "query" && p.Required {
					uri += "?" + p.Name + "=" + string(live[0].ID)
				}
			}
			for _, h := range []haven.HostID{master.ID, live[0].ID} {
				var answer json.RawMessage
				if method == "get" {
					err = api.Get(ctx, h, uri, &answer)
				} else {
					err = api.Post(ctx, h, uri, json.RawMessage(body), &answer)
				}
				if e, refused := errors.AsType[*client.Error](err); refused {
					data, _ := json.Marshal(e.Problem)
					valid(t, route+" at "+string(h), problem, data)
					// This cluster has no signer.
					if e.Status == http.StatusNotFound && method == "get" && path != client.PathSigner || e.Status >= 500 {
						t.Errorf("%s at %s: %v", route, h, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("%s at %s: %v", route, h, err)
				}
				answered++
				valid(t, route+" at "+string(h), d.schema(t, content.Schema), answer)
			}
		}
	}
	if answered < 40 {
		t.Errorf("only %d answers were compared", answered)
	}
	for route := range asked {
		method, path, _ := strings.Cut(route, " ")
		if _, there := d.Paths[path][strings.ToLower(method)]; !there {
			t.Errorf("%s is asked here and not described", route)
		}
	}
	checkNames(t, d)
	checkPage(t, d)
}

// checkPage: the examples of docs/reference/api.md ask for what there is.
func checkPage(t *testing.T, d document) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile(`(?m)^    curl (.*?)"?https://kvm-01:\d+(/[^?"\s]*)\??([^"\s]*)"?$`).FindAllStringSubmatch(string(page), -1)
	if len(examples) < 6 || len(examples) != strings.Count(string(page), "    curl ") {
		t.Errorf("%d examples were read", len(examples))
	}
	for _, m := range examples {
		method := "get"
		if strings.Contains(m[1], "-d ") {
			method = "post"
		}
		found := false
		for path, ops := range d.Paths {
			op, there := ops[method]
			template := regexp.MustCompile(`\\\{[a-z]+\\\}`).ReplaceAllString(regexp.QuoteMeta(path), `[^/]+`)
			if !there || !regexp.MustCompile("^"+template+"$").MatchString(m[2]) {
				continue
			}
			found = true
			query, err := url.ParseQuery(m[3])
			for name := range query {
				if !slices.ContainsFunc(op.Parameters, func(p parameter) bool { return p.In == "query" && p.Name == name }) {
					t.Errorf("docs/reference/api.md: %s has no parameter %s", m[2], name)
				}
			}
			if err != nil {
				t.Error(err)
			}
		}
		if !found {
			t.Errorf("docs/reference/api.md: there is no %s %s", method, m[2])
		}
	}
}

// checkNames: every field is in snake_case.
func checkNames(t *testing.T, d document) {
	t.Helper()
	name := regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)*$`)
	for schema, raw := range d.Parts.Schemas {
		var s struct{ Properties map[string]json.RawMessage }
		if err := json.Unmarshal(raw, &s); err != nil {
			t.Fatal(err)
		}
		for field := range s.Properties {
			if !name.MatchString(field) {
				t.Errorf("%s.%s is not in snake_case", schema, field)
			}
		}
	}
}
