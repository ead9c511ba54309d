package master

import (
	"testing"

	"github.com/haven-ha/haven/internal/ledger"
)

// P10: a record from before ledger level 3 has no list of needs, no checksum of its disks and no firmware copy.
func TestStartOfAnOldRecordIsChecked(t *testing.T) {
	const xml = `<domain><name>db</name><uuid>11111111-2222-4333-8444-555555555555</uuid><memory unit='MiB'>64</memory>
		<os firmware='efi'><type>hvm</type></os></domain>`
	details := startDetails(ledger.EvidenceLevel, &ledger.VM{}, "b", []byte(xml))
	if details == nil || details.RanHereLast || details.NeedsListed || details.CheckDisks == nil {
		t.Fatalf("the disks are not checked: %+v", details)
	}
	if !details.HasFirmware || !details.Outdated {
		t.Errorf("the start would use whatever UEFI variables the target has: %+v", details)
	}
}
