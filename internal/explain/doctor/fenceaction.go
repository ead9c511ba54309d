package doctor

// FenceAction is what Haven does to a host that has failed.
type FenceAction struct {
	// Off is set if the host stays off after Haven has fenced it.
	Off bool `json:"off,omitempty"`
	// ReportOnly is set for the actions none and blink.
	ReportOnly bool `json:"report_only,omitempty"`
	// HostOverride is set if the host overrides the cluster's fencing.action.
	HostOverride bool `json:"own,omitempty"`
}

func checkFenceAction(b *reportBuilder, f *Facts) {
	action := f.Config.FenceAction
	if !action.Off {
		return
	}
	how := "run: haven config set fencing.action=reboot"
	switch {
	case !f.Config.SettingsInLedger:
		how = "set fencing.action to reboot in haven.yaml on every host."
	case action.HostOverride:
		how += " --host " + string(f.Host)
	}
	b.warn(f.Host, "a fenced host stays off, because fencing.action is off",
		"After a kernel panic or a short loss of power, Haven powers the host off while it boots. VMs that cannot run elsewhere then wait for an operator.",
		"To have Haven power it on again, "+how)
}
