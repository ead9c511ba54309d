package power

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// A device that cuts a host off by its addresses reports "on" and "off" just as well for a mistyped address.
// Only the host itself can see from which address it reaches the storage. So it tests its own device, and
// reports an address that the settings lack to the master, which then does not trust the device (P2).

// UnlistedAddresses returns, by the name of each storage device that would miss this host, the address
// that it would miss.
func (pw *Devices) UnlistedAddresses() (all map[string]netip.Addr) {
	for _, dev := range pw.Storage(pw.d.Host) {
		if t, _ := pw.tests.Get(dev.Key); t.unlisted.IsValid() {
			if all == nil {
				all = map[string]netip.Addr{}
			}
			all[dev.Name] = t.unlisted
		}
	}
	return all
}

// CheckAddress returns an error if the host's last report names an address that the device would miss.
func (pw *Devices) CheckAddress(host haven.HostID, dev Device) error {
	rep := pw.d.Evidence.ReportOf(host)
	if rep == nil {
		return nil
	}
	address, settings := rep.UnlistedAddresses[dev.Name], pw.d.Config.Current().Hosts[host]
	if !address.IsValid() || address == settings.Address || slices.Contains(settings.StorageAddresses, address) {
		return nil
	}
	return fmt.Errorf("%w: %[2]s reaches the storage from %[3]s, which a cut would miss; list that address in hosts.%[2]s.storage_addresses",
		fencing.ErrUnfit, host, address)
}
