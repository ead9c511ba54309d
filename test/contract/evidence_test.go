package contract

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// rawFields lists the fields that hold raw observations of a host, and the files or folders of internal/ that may
// use them. All other code asks knowledge.Host, or takes the current inventory; see
// docs/dev/decisions/0043-one-value-for-each-host.md.
var rawFields = []struct {
	names   []string
	allowed []string
}{
	{
		names: []string{"Observed"},
		allowed: []string{
			"recovery/knowledge", "recovery/input.go",
			"agent/master/input.go", "agent/watch/detect/result.go",
		},
	},
	{
		// The state of a heartbeat on a store.
		names: []string{"Moving", "Undated", "Still", "Lively"},
		allowed: []string{
			// These read the stores, and build the input of the detector, the watchdog countdown and the value.
			"agent/watch/heartbeat", "agent/watch/detect",
			// These ask about one store, for its vote, a response, a forecast or a display.
			"agent/core/consensus", "agent/host/vms/response.go", "agent/master/predict/drill.go", "agent/master/predict/helpers.go",
			"agent/operator/overview/stores.go", "agent/operator/views/hosts.go",
			// These have rules of their own, with rows in docs/dev/detection.md.
			"agent/master/newboot_evidence.go", "agent/master/fence/lockrelease.go",
			// A cloud manager's guest has another field with such a name.
			"recovery/takeover",
		},
	},
	{
		names: []string{"RawInventory", "RawOrders"},
		allowed: []string{
			"recovery/knowledge", "recovery/input.go", "agent/master/input.go",
			// These edit a view: they simulate starts, mask stale copies, and add the replies to other queries.
			"recovery/forecast_rehearsal.go", "recovery/cut_stale.go", "agent/master/predict/dormant.go",
			"recovery/claims_lookups.go",
		},
	},
	{
		// A host's last inventory and orders, however old. Code that has no reason to be listed here uses CurrentInventory.
		names: []string{"LastInventory", "LastInventoryOf", "lastInventory", "LastOrders"},
		allowed: []string{
			// These store it, or pass it on.
			"agent/core/evidence", "agent/master/input.go", "recovery/step.go",
			// These have just received the report, or have selected recent ones.
			"agent/master/reports.go", "agent/master/recorded.go", "agent/master/confirm.go",
			"agent/operator/membership/removal.go",
			// These ask what a host had when it failed or fell silent.
			"agent/watch/detect/disklist.go", "recovery/cut_coverage.go",
			"recovery/incident_takeover.go", "recovery/lease_coverage.go", "recovery/predict_routers.go",
			"recovery/revise.go", "recovery/takeover/unlisted.go",
			"recovery/guest_records.go",
			// A silent host may still have its VMs, and use their disks and their memory.
			"recovery/claims_memory.go", "recovery/claims_silent.go", "recovery/drain.go", "recovery/location.go",
			"recovery/location_duplicates.go", "recovery/location_stale_copy.go", "recovery/migration.go",
			"recovery/placement_candidates.go", "recovery/rebalance_input.go", "recovery/rollout/plan.go",
			"recovery/rollout/roll.go", "recovery/shutdown.go", "recovery/writers.go", "recovery/writers_advice.go",
			"recovery/writers_backing.go", "recovery/writers_foreign.go",
			// Definitions and saved memory stay on a host while it is away.
			"agent/host/vms/definitions.go", "agent/operator/membership/routes.go", "recovery/lifecycle.go",
			"recovery/migration_check.go", "recovery/migration_recheck.go", "recovery/monitor.go", "recovery/protect.go",
			"recovery/protect_managed.go", "recovery/protect_passengers.go", "recovery/claims_lookups.go",
			"recovery/deleted.go",
			// These only choose what to display, or the reason for a wait or a refusal.
			"agent/master/lifecycle.go", "agent/master/predict/health.go", "agent/operator/enrolment.go",
			"agent/operator/overview/map.go", "agent/operator/views/condition.go", "agent/operator/views/reading.go",
			"agent/operator/views/vmlist.go", "agent/operator/views/vms.go", "recovery/intervention_vm.go",
			"recovery/inventory.go", "recovery/migration_plan.go",
		},
	},
}

// rawFieldsIn returns the raw fields that a file of internal/ uses, and must not.
func rawFieldsIn(t *testing.T, name string, source any) (found []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, "internal", name), source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		selector, ok := node.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		for _, raw := range rawFields {
			allowed := slices.Contains(raw.allowed, name) || slices.Contains(raw.allowed, path.Dir(name))
			if !allowed && slices.Contains(raw.names, selector.Sel.Name) {
				found = append(found, selector.Sel.Name)
			}
		}
		return true
	})
	return found
}

func TestOnlyBuildersReadRawObservations(t *testing.T) {
	internal := filepath.Join(root, "internal")
	err := filepath.WalkDir(internal, func(file string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(file, internal+"/")
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "testkit" || name == "tools"):
			return filepath.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		if found := rawFieldsIn(t, name, nil); len(found) > 0 {
			t.Errorf("internal/%s reads the raw fields %v; ask knowledge.Host, or use CurrentInventory", name, found)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestNewReaderOfRawObservationsIsFound(t *testing.T) {
	const source = "package p\nvar _ = len(view.Observed.Heartbeats) == 0 || v.Undated"
	if found := rawFieldsIn(t, "recovery/restart.go", source); !slices.Equal(found, []string{"Observed", "Undated"}) {
		t.Errorf("found %v, want both fields", found)
	}
}

func TestNewReaderOfOldInventoryIsFound(t *testing.T) {
	const source = "package p\nvar _ = []any{v.CurrentInventory(), v.RawInventory, v.LastInventory(), sc.lastInventory(id)}"
	want := []string{"RawInventory", "LastInventory", "lastInventory"}
	if found := rawFieldsIn(t, "recovery/restart.go", source); !slices.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
}
