package sim_test

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// readAnswers collects the sentences in the answers from which the dashboard is drawn.
func (r *reading) readAnswers(c *sim.Cluster) {
	paths := []string{"status", "hosts", "vms", "map", "stores", "downtime", "audit", "capacity"}
	c.Ledger(func(s *ledger.State) {
		for id, in := range s.Incidents {
			paths = append(paths, "incidents/"+string(id), "hosts/"+string(in.Host)+"/decisions")
		}
	})
	master := c.Master()
	for _, path := range paths {
		var answer any
		if err := c.Ask(master, "/v1/"+path, &answer); err != nil {
			c.Broken("%s: %v", path, err)
		}
		r.readJSON(path, answer)
	}
}

// readJSON collects every sentence, except raw evidence and fields with a rendering beside them.
// The page shows "holds" and "storage_cut" only through the summaries and the list "held".
func (r *reading) readJSON(where string, value any) {
	raw := []string{"evidence", "missing", "proof", "network", "storage", "helper", "power", "holds", "storage_cut"}
	switch v := value.(type) {
	case string:
		if strings.Contains(v, " ") {
			r.add(where, v)
		}
	case []any:
		for _, item := range v {
			r.readJSON(where, item)
		}
	case map[string]any:
		for name, field := range v {
			if v[name+"_text"] == nil && !slices.Contains(raw, name) {
				r.readJSON(where+"."+name, field)
			}
		}
	}
}
