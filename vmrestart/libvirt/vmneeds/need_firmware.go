package vmneeds

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// checkFirmwarePlace checks that this host could restore a copy of firmware state at its path.
func checkFirmwarePlace(need haven.Need, readMounts func() (fileid.Mounts, error)) haven.NeedCheck {
	if need.Value != haven.FirmwareLocal { // A NeedDisk asks for the same file.
		return needMet()
	}
	mounts, err := readMounts()
	if err != nil {
		return storageUnanswered(need.Name, err)
	}
	if mounts.Remote(need.Name) {
		return needUnmet(fmt.Sprintf("the UEFI or TPM state %s is on shared storage here, but local on the VM's host", need.Name),
			"make that path local on all hosts, or mount the same storage there on all")
	}
	return needMet()
}
