package system

import (
	"testing"

	"github.com/haven-ha/haven/fencing/watchdog"
)

// P4: an agent that waited for its own process to end would never pet the armed watchdog.
func TestAgentDoesNotWaitForItselfAfterExec(t *testing.T) {
	pid, started, err := watchdog.Process()
	if err != nil {
		t.Fatal(err)
	}
	if !newExitCheck(pid, started)(pid, started) {
		t.Error("the agent waits for its own process")
	}
	if newExitCheck(pid+1, started)(pid, started) {
		t.Error("another agent does not wait for this running process")
	}
}
