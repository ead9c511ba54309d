package diagnose

import (
	"net"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// examineAddresses compares a host's configured addresses with those of this machine's interfaces.
func examineAddresses(facts *doctor.Config, self config.Host) {
	found, err := net.InterfaceAddrs()
	if err != nil {
		return
	}
	var present []netip.Prefix
	for _, a := range found {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			present = append(present, p)
		}
	}
	foreign := func(addr netip.Addr) bool {
		return addr.IsValid() && !addr.IsLoopback() && !slices.ContainsFunc(present, func(p netip.Prefix) bool { return p.Addr().Unmap() == addr.Unmap() })
	}
	for _, addr := range self.OtherAddresses {
		if foreign(addr) {
			facts.MissingOtherAddresses = append(facts.MissingOtherAddresses, addr.String())
		}
	}
	if !foreign(self.Address) {
		return
	}
	facts.MissingAddress = self.Address.String()
	for _, p := range present {
		if p.Contains(self.Address) {
			facts.CandidateAddresses = append(facts.CandidateAddresses, p.Addr().String())
		}
	}
}
