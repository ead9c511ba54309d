package cli_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// scriptTime is the time at which the scripts run.
var scriptTime = time.Date(2026, 11, 22, 5, 0, 0, 0, time.UTC)

// described adds to a script's answer the texts that an agent derives from the other fields.
func described(route string, data []byte) (any, error) {
	switch {
	case route == "/v1/hosts":
		return describedHosts(data)
	case path.Dir(route) == "/v1/hosts":
		return withSummary(data, hostSummary)
	case path.Dir(route) == "/v1/incidents":
		return withSummary(data, incidentSummary)
	case route == "/v1/drill":
		return describedDrill(data)
	}
	return json.RawMessage(data), nil
}

func hostSummary(h client.Host) client.Summary {
	facts := summary.Facts{Now: scriptTime, Actions: h.ActionRequired, Host: func(haven.HostID) client.Host { return h }}
	return facts.OfHost(h, nil)
}

func incidentSummary(in client.Incident) client.Summary {
	return summary.Facts{Now: scriptTime, Actions: in.ActionRequired}.OfIncident(in)
}

func describedHosts(data []byte) (hosts []json.RawMessage, err error) {
	if err := json.Unmarshal(data, &hosts); err != nil {
		return nil, err
	}
	for i := range hosts {
		if hosts[i], err = withSummary(hosts[i], hostSummary); err != nil {
			return nil, err
		}
	}
	return hosts, nil
}

// withSummary appends a summary to a JSON object. The other fields stay as they are, also unknown ones.
func withSummary[T any](object []byte, summarize func(T) client.Summary) (json.RawMessage, error) {
	var subject T
	if err := json.Unmarshal(object, &subject); err != nil {
		return nil, err
	}
	text, err := json.Marshal(summarize(subject))
	if err != nil {
		return nil, err
	}
	fields := bytes.TrimSuffix(bytes.TrimSpace(object), []byte("}"))
	return fmt.Appendf(nil, `%s,"summary":%s}`, fields, text), nil
}

func describedDrill(data []byte) (d client.Drill, err error) {
	if err := json.Unmarshal(data, &d); err != nil {
		return d, err
	}
	for i := range d.Walks {
		summary.DescribeWalk(&d, &d.Walks[i])
	}
	return d, nil
}
