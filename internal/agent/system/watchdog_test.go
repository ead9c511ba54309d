package system

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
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

// P2: a paused virtual machine outlives its watchdog's deadline.
func TestSampleFileArmsNoVirtualMachineUnlessAsked(t *testing.T) {
	sample := string(must.Value(os.ReadFile("../../../packaging/haven.yaml"))(t))
	ownDevice := strings.Replace(sample, "fencing: {devices:", "fencing: {watchdog: {device: auto}, devices:", 1)
	for name, tt := range map[string]struct {
		file           string
		virtual, armed bool
	}{
		"a physical machine":               {sample, false, true},
		"a virtual machine":                {sample, true, false},
		"one with a device set for itself": {ownDevice, true, true},
	} {
		cfg := must.Value(config.Parse("haven.yaml", []byte(tt.file)))(t)
		devices := &watchdogDevices{log: slog.New(slog.DiscardHandler), virtual: tt.virtual}
		if terms := devices.termsOf(cfg.Hosts["kvm-01"].Fencing.Watchdog, watchdog.Record{}); (terms != nil) != tt.armed {
			t.Errorf("%s: the terms are %+v", name, terms)
		}
	}
}
