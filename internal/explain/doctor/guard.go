package doctor

import "github.com/haven-ha/haven/internal/client"

// Guard is the result of a test of libvirt's hook.
type Guard struct {
	Tested  bool   `json:"tested"`
	Problem string `json:"problem,omitempty"`
}

const unguardedStarts = "Nothing stops 'virsh start' there for a VM that runs on another host."

func checkGuards(b *reportBuilder, s *Collected) {
	for i := range s.Facts {
		switch f := &s.Facts[i]; {
		case !f.Guard.Tested || f.VMs == nil || f.VMs.Error != "":
		case f.Guard.Problem == "":
			b.ok(f.Host, "libvirt asks Haven before it starts a VM")
		default:
			b.note(s.weightOf(client.CauseStartGuard, f.Host), hostList(f.Host), "the start guard does not work: "+f.Guard.Problem, unguardedStarts,
				"If the hook is missing, reinstall the package haven. Otherwise run 'systemctl reload libvirtd', or 'systemctl reload virtqemud'. See docs/reference/start-guard.md.")
		}
	}
}
