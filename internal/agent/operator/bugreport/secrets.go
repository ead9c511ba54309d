package bugreport

import (
	"context"
	"html"
	"regexp"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// scrubber returns a scrubber that knows the secrets of the settings and of the VMs. No definition is
// put into a report, but an error from libvirt or QEMU may quote one.
func (co *Collector) scrubber(ctx context.Context) *redact.Scrubber {
	secrets := co.d.Config.Current().SecretValues(co.d.Secrets)
	co.eachDefinition(ctx, func(xml []byte) { secrets = append(secrets, consolePasswords(xml)...) })
	return redact.NewScrubber(secrets...)
}

// consolePasswords returns the VNC and SPICE passwords of a definition.
func consolePasswords(xml []byte) (all []string) {
	for _, m := range regexp.MustCompile(`passwd=(?:'([^']*)'|"([^"]*)")`).FindAllSubmatch(xml, -1) {
		all = append(all, html.UnescapeString(string(m[1])+string(m[2])))
	}
	return all
}

// eachDefinition visits the definitions in the ledger, and those that this host's libvirt returns in time.
func (co *Collector) eachDefinition(ctx context.Context, visit func(xml []byte)) {
	var packed []ledger.Definition
	co.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			packed = append(packed, vm.Definition)
		}
	})
	for _, def := range packed {
		if xml, err := def.Unpack(); err == nil {
			visit(xml)
		}
	}
	if co.d.Hypervisor == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	inv, _, _, _ := co.d.Inventory.Get()
	for _, vm := range inv.VMs {
		if xml, err := co.d.Hypervisor.Definition(ctx, vm.ID); err == nil {
			visit(xml)
		}
	}
}
