package helper

import (
	"cmp"
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
)

// FirmwareFiles finds the UEFI variables and TPM state of the host's VMs.
type FirmwareFiles interface {
	Definition(ctx context.Context, id haven.VMID) ([]byte, error)
	FirmwarePaths(ctx context.Context, xml []byte) (nvram, tpmDir string, err error)
}

// TrackFirmware puts the checksums of the VMs' firmware state into the heartbeats, until ctx ends. The master then
// learns of a change while the agent is down. It blocks while the host's own disk hangs.
func (b *Heartbeats) TrackFirmware(ctx context.Context, files FirmwareFiles) {
	inventory := func() haven.Inventory { return cmp.Or(b.last.Load(), &observation{}).inv }
	locate := func(ctx context.Context, id haven.VMID) (nvram, tpm string, err error) {
		xml, err := files.Definition(ctx, id)
		if err != nil {
			return "", "", err
		}
		return files.FirmwarePaths(ctx, xml)
	}
	b.firmware.Run(ctx, firmwaresum.Host{Inventory: inventory, Locate: locate, Uptime: b.uptime})
}
