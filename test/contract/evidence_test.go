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
// use them. All other code asks knowledge.Host; see docs/dev/decisions/0043-one-value-for-each-host.md.
var rawFields = []struct {
	names   []string
	allowed []string
}{
	{
		names: []string{"Observed"},
		allowed: []string{
			"recovery/knowledge", "recovery/input.go", "recovery/failover/drill/drill.go",
			"agent/master/input.go", "agent/watch/detect/result.go",
		},
	},
	{
		// The state of a heartbeat on a store.
		names: []string{"Moving", "Undated", "Still", "Lively"},
		allowed: []string{
			// These read the stores, and build the input of the detector, the watchdog countdown and the value.
			"agent/watch/heartbeat", "agent/watch/detect", "recovery/failover/drill/silence.go",
			// These ask about one store, for its vote, a response, a forecast or a display.
			"agent/core/consensus", "agent/host/vms/response.go", "agent/master/predict/drill.go", "agent/master/predict/helpers.go",
			"agent/operator/overview/stores.go", "agent/operator/views/hosts.go",
			// These have rules of their own, with rows in docs/dev/detection.md.
			"agent/master/newboot_evidence.go", "agent/master/fence/lockrelease.go",
			// A cloud manager's guest has another field with such a name.
			"recovery/takeover",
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
			t.Errorf("internal/%s reads the raw fields %v; ask knowledge.Host instead", name, found)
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
