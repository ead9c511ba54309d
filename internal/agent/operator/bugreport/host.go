package bugreport

import (
	"context"
	"runtime"

	"github.com/haven-ha/haven/internal/config"
)

// addHost adds what only this host knows, the most important first.
func (co *Collector) addHost(ctx context.Context, b *bundle) {
	b.addJSON("versions.json", co.versions(ctx))
	b.addJSON("status.json", co.d.Views.Status())
	b.addJSON("raft.json", co.d.Views.Raft())
	b.addJSON("members.json", co.d.Views.Members())
	b.addJSON("settings.json", maskedSettings(co.d.Config.Current()))
	b.addLogs(ctx, co.d.Logs)
	if co.d.Recordings != nil {
		b.addRecordings(ctx, co.d.Recordings)
	}
}

// systemVersions returns the versions that are known without an agent.
func (co *Collector) systemVersions() map[string]any {
	all := map[string]any{"haven": co.d.Version, "go": runtime.Version(), "architecture": runtime.GOARCH}
	if co.d.Machine != nil {
		all["system"], all["kernel"] = co.d.Machine.OSRelease()
	}
	return all
}

func (co *Collector) versions(ctx context.Context) map[string]any {
	all := co.systemVersions()
	all["ledger_level"], all["settings"] = co.d.Ledger.Level(), co.d.Config.Current().Version()
	if co.d.Hypervisor != nil {
		ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
		defer cancel()
		capabilities, _ := co.d.Hypervisor.Capabilities(ctx) // The doctor reports a libvirt that does not answer.
		all["libvirt"], all["qemu"] = capabilities.Libvirt, capabilities.QEMU
	}
	return all
}

// maskedSettings returns all values in force, without the arguments and options of programs.
func maskedSettings(cfg *config.Config) []config.Value {
	values := cfg.Values("")
	for i, v := range values {
		values[i].Value = config.Mask(v.Key, v.Value)
	}
	return values
}
