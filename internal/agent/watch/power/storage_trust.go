package power

import (
	"maps"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// storageTrust decides whether the "off" of a device of fencing.storage proves that its host is cut
// off. A device with a wrong key or address may always report "off", so it is trusted only after it
// has reported "on" for its host (P2). The ledger records which devices are trusted. This agent's
// own findings override the ledger until they are recorded there.
type storageTrust struct {
	mu    sync.Mutex
	found map[string]bool // by device key
}

func (d Device) trustedIn(known ledger.PowerTrust) bool {
	return known.Storage[d.Name] == d.fingerprint
}

// set records whether this agent found the device trustworthy. If the ledger already says the same, the
// local finding is dropped, so that it cannot override what another master records later.
func (t *storageTrust) set(dev Device, known ledger.PowerTrust, trusted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if dev.Replaced() {
		return
	}
	// Keep the finding if it reverses an earlier local one, which may still be on its way into the ledger.
	if was, found := t.found[dev.Key]; dev.trustedIn(known) == trusted && (!found || was == trusted) {
		delete(t.found, dev.Key)
		return
	}
	if t.found == nil {
		t.found = map[string]bool{}
	}
	t.found[dev.Key] = trusted
}

func (t *storageTrust) forget(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.found, key)
}

func (t *storageTrust) get(dev Device, known ledger.PowerTrust) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if trusted, found := t.found[dev.Key]; found {
		return trusted
	}
	return dev.trustedIn(known)
}

// StorageTrusted reports whether the "off" of a device of fencing.storage would be a proof.
func (pw *Devices) StorageTrusted(host haven.HostID, dev Device) bool {
	return pw.storageTrust.get(dev, pw.LedgerTrust(host))
}

// distrustIfAlive is called when a device does not report "on", and withdraws the trust in it if its host is
// known to be alive. It is not enough that the host is not suspected, because an agent that has just started
// suspects nobody.
func (pw *Devices) distrustIfAlive(host haven.HostID, dev Device) {
	if slices.Contains(pw.d.Consensus.LiveHosts(), host) {
		pw.storageTrust.set(dev, pw.LedgerTrust(host), false)
	}
}

// StorageTrustCommands returns the commands that bring the ledger's trust in a host's storage devices
// up to date.
func (pw *Devices) StorageTrustCommands(s *ledger.State, host haven.HostID) (cmds []ledger.Command) {
	h := s.Hosts[host]
	if h == nil || len(pw.Storage(host))+len(h.Power.Storage) == 0 {
		return nil
	}
	want := map[string]string{}
	for name := range h.Power.Storage {
		want[name] = ""
	}
	for _, dev := range pw.Storage(host) {
		if pw.storageTrust.get(dev, h.Power) {
			want[dev.Name] = dev.fingerprint
		}
	}
	maps.DeleteFunc(want, func(name, fingerprint string) bool { return h.Power.Storage[name] == fingerprint })
	for _, name := range slices.Sorted(maps.Keys(want)) {
		cmds = append(cmds, ledger.TrustStorage{Host: host, Device: name, Fingerprint: want[name]})
	}
	return cmds
}
