package peer

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
)

// A newer agent may report more than this one knows. An order must be understood in full.
func TestUnknownFields(t *testing.T) {
	c := New("a", nil)
	c.Report.Serve = func(_ context.Context, _ haven.HostID, r Report) (Ack, error) { return Ack{Master: r.Host}, nil }
	c.Stop.Serve = func(context.Context, haven.HostID, StopRequest) (StopAnswer, error) { return StopAnswer{}, nil }
	for _, tt := range []struct {
		path, body string
		accepted   bool
	}{
		{PathReport, `{"host":"b"}`, true},
		{PathReport, `{"host":"b","mood":"good"}`, true},
		{PathReport, `{"host":7}`, false},
		{PathReport, `{"host":"b"}{"host":"c"}`, false},
		{PathStop, `{"epoch":7}`, true},
		{PathStop, `{"epoch":7,"unless":"tuesday"}`, false},
	} {
		routes := c.Routes()
		route := routes[slices.IndexFunc(routes, func(r api.Route) bool { return r.Pattern == "POST "+tt.path })]
		if _, err := route.Serve(t.Context(), &api.Call{Body: []byte(tt.body)}); (err == nil) != tt.accepted {
			t.Errorf("%s %s: %v", tt.path, tt.body, err)
		}
	}
}

// recorder answers every request with an empty object, and lists the requests.
type recorder []string

func (r *recorder) RoundTrip(req *http.Request) (*http.Response, error) {
	*r = append(*r, req.Method+" "+req.URL.String())
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestOnlyCallsToOtherHostsUseTheNetwork(t *testing.T) {
	var sent recorder
	var callers []haven.HostID
	c := New("a", client.New(&sent))
	c.Inventory.Serve = func(_ context.Context, from haven.HostID, _ uint64) (haven.Inventory, error) {
		callers = append(callers, from)
		return haven.Inventory{Complete: true}, nil
	}
	for _, host := range []haven.HostID{"a", "b"} {
		if inv, err := c.Inventory.Call(t.Context(), host, 3); err != nil || inv.Complete != (host == "a") {
			t.Errorf("inventory of %s: %+v, %v", host, inv, err)
		}
	}
	if _, err := c.Definition.Call(t.Context(), "b", "v"); err != nil {
		t.Error(err)
	}
	want := recorder{"GET https://b/v1/agent/inventory?generation=3", "GET https://b/v1/agent/vms/v/definition"}
	if !slices.Equal(sent, want) || !slices.Equal(callers, []haven.HostID{"a"}) {
		t.Errorf("sent %q, served %q", sent, callers)
	}
}

func TestEveryEndpointIsRegistered(t *testing.T) {
	for field, value := range reflect.ValueOf(New("a", nil)).Elem().Fields() {
		if field.IsExported() && value.IsNil() {
			t.Errorf("New does not set %s", field.Name)
		}
	}
}
