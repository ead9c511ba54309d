package notices

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/notify/email"
	"github.com/haven-ha/haven/internal/recovery"
)

// Every kind of notice that package recovery sends is in the catalogue, with a severity and advice.
func TestEveryNoticeIsInTheCatalogue(t *testing.T) {
	paths, err := filepath.Glob("../../../recovery/*.go")
	if err != nil {
		t.Fatal(err)
	}
	known, given, found := notify.NewCatalogue(), map[string]bool{recovery.KindActionRequired: true}, 0
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`Kind(?::|, \w+ =)\s*"([a-z-]+)"(\s*\+)?`).FindAllStringSubmatch(string(text), -1) {
			kinds := []string{m[1]}
			if m[2] != "" { // "vm-" + the status of an order
				kinds = []string{m[1] + "started", m[1] + "refused", m[1] + "failed"}
			}
			for _, k := range kinds {
				found++
				given[k] = true
				if _, ok := known[k]; !ok {
					t.Errorf("%s sends notices of kind %q: add it to internal/notify/kinds.go", path, k)
				}
			}
		}
	}
	own := []string{
		notify.KindPathLost, notify.KindPathsOK, notify.KindRollPaused, notify.KindRollDone, notify.KindClusterStarts,
		notify.KindAdmission, notify.KindUncheckedStart, notify.KindClusterOutage, notify.KindClusterBack,
		notify.KindTest, notify.KindSummary, notify.KindOperator, notify.KindIsolated, notify.KindCutOff, notify.KindRejoined,
		notify.KindNoQuorum, notify.KindQuorum, notify.KindImpostor, notify.KindStoppingVMs, notify.KindNoLongerStoppingVMs, notify.KindHoldAlarm, notify.KindDeviceBad, notify.KindDeviceGood,
		notify.KindReloadBad, notify.KindWatchdogTrouble, notify.KindWatchdogWorks, notify.KindCapacityLost, notify.KindCapacityBack,
		notify.KindCertificateExpires, notify.KindLedgerDiffers, notify.KindDataDir, notify.KindDataDirLow, notify.KindDataDirOK, notify.KindNotReady, notify.KindReady, notify.KindAutostartLost, notify.KindNeedsFullBackup, notify.KindLockReleaseFailed,
		notify.KindImageTaken, recovery.KindGuestFails, recovery.KindGuestWorks, notify.KindHardwareFault, notify.KindHardwareFaultOver,
	}
	for name := range known {
		if !given[name] && !slices.Contains(own, name) {
			t.Errorf("nothing sends notices of kind %q", name)
		}
	}
	if found < 20 {
		t.Errorf("only %d kinds were found", found)
	}
}

// The template fields that the configuration accepts are those that mails have.
func TestMailTemplateFieldsMatchTheConfiguration(t *testing.T) {
	have := slices.Sorted(maps.Keys(email.Fields(notify.Message{})))
	accepted := slices.Sorted(slices.Values(config.MailFields()))
	if !slices.Equal(have, accepted) {
		t.Errorf("mails have %v, the configuration accepts %v", have, accepted)
	}
}
