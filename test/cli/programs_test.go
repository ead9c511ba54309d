package cli_test

import (
	"os"
	"os/exec"
	"testing"
)

// TestShippedPrograms builds the programs once for the tests that need them.
func TestShippedPrograms(t *testing.T) {
	t.Parallel()
	bin, err := os.MkdirTemp("", "haven") // A socket's path is short.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(bin) })
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-ldflags=-w", "-o", bin, "../../cmd/haven", "../../cmd/havend", "../../cmd/haven-helper").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Run("quorum", func(t *testing.T) { testQuorum(t, bin) })
	t.Run("startup", func(t *testing.T) { testStartup(t, bin) })
}
