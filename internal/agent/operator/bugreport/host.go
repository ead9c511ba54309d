package bugreport

import (
	"context"
	"errors"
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
	if log, err := co.readLog(ctx); err != nil {
		b.noteOmission("journal.log", err)
	} else {
		b.addLog("journal.log", log)
	}
	if co.d.Recordings != nil {
		b.addRecordings(ctx, co.d.Recordings)
	}
}

func (co *Collector) versions(ctx context.Context) map[string]any {
	all := map[string]any{
		"haven": co.d.Version, "go": runtime.Version(), "architecture": runtime.GOARCH,
		"ledger_level": co.d.Ledger.Level(), "settings": co.d.Config.Current().Version(),
	}
	if co.d.Machine != nil {
		all["system"], all["kernel"] = co.d.Machine.Release()
	}
	if co.d.Hypervisor != nil {
		ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
		defer cancel()
		offers, _ := co.d.Hypervisor.Offers(ctx) // The doctor reports a libvirt that does not answer.
		all["libvirt"], all["qemu"] = offers.Libvirt, offers.QEMU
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

func (co *Collector) readLog(ctx context.Context) ([]byte, error) {
	if co.d.ReadLog == nil {
		return nil, errors.New("this host has no journal")
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	return co.d.ReadLog(ctx)
}
