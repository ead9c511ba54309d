//go:build lab

package vmneeds

import (
	"os"
	"testing"

	"github.com/haven-ha/haven/test/lab"
)

// TestMain lets the lab run this program as its child processes.
func TestMain(m *testing.M) {
	lab.RunChild()
	os.Exit(m.Run())
}
