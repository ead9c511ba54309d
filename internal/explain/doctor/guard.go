package doctor

// Guard is the result of a test of libvirt's hook.
type Guard struct {
	Tested  bool   `json:"tested"`
	Problem string `json:"problem,omitempty"`
}

func checkGuard(b *reportBuilder, f *Facts) {
	switch {
	case !f.Guard.Tested || f.VMs == nil || f.VMs.Error != "":
	case f.Guard.Problem == "":
		b.ok(f.Host, "libvirt asks Haven before it starts a VM")
	default:
		b.warn(f.Host, "the start guard does not work: "+f.Guard.Problem,
			"Nothing stops 'virsh start' there for a VM that runs on another host.",
			"If the hook is missing, reinstall the package haven. Otherwise run 'systemctl reload libvirtd', or 'systemctl reload virtqemud'. See docs/reference/start-guard.md.")
	}
}
