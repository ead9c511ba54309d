package contract

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// shippedFilesWith returns the files of the programs, the dashboard and the packages that match a pattern.
func shippedFilesWith(t *testing.T, pattern string) (found []string) {
	t.Helper()
	matches := regexp.MustCompile(pattern).Match
	for _, dir := range []string{"cmd", "internal", "packaging", "web"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(file string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && slices.Contains([]string{"testkit", "testdata", "tools", "node_modules"}, entry.Name()):
				return filepath.SkipDir
			case !entry.Type().IsRegular(), strings.HasSuffix(file, "_test.go"):
				return nil
			}
			text, err := os.ReadFile(file)
			if matches(text) {
				found = append(found, strings.TrimPrefix(file, filepath.Clean(root)+"/"))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}

// A quorum recovery on a host that is only cut off makes two masters. Only the status has the evidence to advise it.
func TestOnlyTheStatusAdvisesAQuorumRecovery(t *testing.T) {
	for pattern, want := range map[string][]string{
		// The flag, its implementation, and the status's decision.
		`recover-quorum`: {"cmd/havend/main.go", "internal/agent/system/recoverquorum.go", "internal/explain/summary/lastresort.go"},
		// The command that prints the decision, and the summary that carries it.
		`\.IfVotersLost\b`: {"internal/cli/status.go", "internal/explain/summary/nomaster.go"},
		// No script of the dashboard reads it.
		`\.if_voters_lost\b`: nil,
	} {
		if got := shippedFilesWith(t, pattern); !slices.Equal(got, want) {
			t.Errorf("%s is in %v, want only %v; send the operator to 'haven status' instead", pattern, got, want)
		}
	}
}
