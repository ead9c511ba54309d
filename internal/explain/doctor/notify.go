package doctor

import "github.com/haven-ha/haven"

func checkNotifications(b *reportBuilder, f *Facts) {
	if f.Config.Notifies == haven.Yes {
		b.ok(f.Host, "a notification target is set")
	}
	if f.Config.Notifies != haven.No {
		return
	}
	where := "in haven.yaml"
	if f.Config.SettingsInLedger {
		where = "with 'haven config edit'"
	}
	b.warn(f.Host, "no notification target is set",
		"Unless you alert on Haven's metrics, nobody hears of a failure or of VMs that wait for an operator.",
		"Add mail, a chat, SNMP or a webhook "+where+"; see docs/guide/monitoring.md. Then run 'haven notify test'.")
}
