package doctor

import "github.com/haven-ha/haven"

func checkNotifications(b *reportBuilder, f *Facts) {
	if f.Config.Notifies == haven.Yes {
		b.ok(f.Host, "a notification target is set")
	}
	if f.Config.Notifies != haven.No {
		return
	}
	add := "Add mail, a chat, SNMP or a webhook in haven.yaml"
	if f.Config.SettingsInLedger {
		add = "Add a chat with 'haven config set', or mail with 'haven config apply'"
	}
	b.warn(f.Host, "no notification target is set",
		"Unless you alert on Haven's metrics, nobody hears of a failure or of VMs that wait for an operator.",
		add+"; see docs/guide/monitoring.md. Then run 'haven notify test'.")
}
