package doctor

import "github.com/haven-ha/haven/internal/sys/mountpoint"

const fragileMountRisk = "If this host boots before the storage server, as after a blackout, VMs cannot start here until somebody mounts it."

// checkFragileMounts warns about network mounts that stay unmounted if the host boots before their server.
// It considers the stores and disks of all hosts, because any host may have to start those VMs.
func checkFragileMounts(b *reportBuilder, s *Collected) {
	used := usedMountPoints(s.Facts...)
	for i := range s.Facts {
		for _, m := range s.Facts[i].System.FragileMounts {
			if used[m.Point] {
				found, do := describeFragile(m)
				b.warn(s.Facts[i].Host, found, fragileMountRisk, do)
			}
		}
	}
}

// MountWarnings describes the mounts of a host's stores and disks that would not wait for a late server.
func MountWarnings(f *Facts) (all []string) {
	used := usedMountPoints(*f)
	for _, m := range f.System.FragileMounts {
		if used[m.Point] {
			found, do := describeFragile(m)
			all = append(all, found+". "+fragileMountRisk+" "+do)
		}
	}
	return all
}

func usedMountPoints(hosts ...Facts) map[string]bool {
	used := map[string]bool{}
	for i := range hosts {
		for _, d := range hosts[i].Disks {
			used[d.Mount.Point] = true
		}
		for _, s := range hosts[i].Stores {
			if s.Mount != nil {
				used[s.Mount.Point] = true
			}
		}
	}
	return used
}

func describeFragile(m mountpoint.Fragile) (found, do string) {
	found = m.Point + " is not mounted at boot by /etc/fstab or a mount unit"
	if m.AtBoot {
		found = m.Point + " has a mount that does not keep trying at boot"
	}
	if m.NFS {
		return found, "Mount it from /etc/fstab with the option bg and no time limit, and add the drop-in from docs/recipes/nfs.md."
	}
	return found, "Mount it from /etc/fstab with the option x-systemd.automount."
}
