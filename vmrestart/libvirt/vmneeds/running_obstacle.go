package vmneeds

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// CanLeave checks whether a running VM can migrate away from this host at all. It neither changes
// nor taints the VM. Snapshots and jobs are no obstacles: the caller detaches or awaits them.
func (n Needs) CanLeave(ctx context.Context, id haven.VMID) (haven.NeedCheck, error) {
	xml, err := n.Client.MigratableDefinition(ctx, id)
	if err != nil {
		return haven.NeedCheck{}, err
	}
	p, err := libvirt.Parse([]byte(xml))
	if err != nil {
		return haven.NeedCheck{}, err
	}
	if i := slices.IndexFunc(p.Fixed, func(o haven.Obstacle) bool { return !o.Travels() }); i >= 0 {
		return needUnmet(p.Fixed[i].Device+": "+p.Fixed[i].Why, "detach the device, or shut the VM down instead"), nil
	}
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return haven.NeedCheck{}, err
	}
	trial, err := n.Client.PrecheckMigration(ctx, id)
	if err != nil {
		return haven.NeedCheck{}, err
	}
	return n.explainTrial(ctx, s.Root, trial), nil
}

// explainTrial finds the cause of a refusal in the definition, to name a remedy. After an inconclusive
// trial it reports only what libvirt is certain to refuse.
func (n Needs) explainTrial(ctx context.Context, domain *domxml.Node, trial libvirt.MigrationPrecheck) haven.NeedCheck {
	if trial.Conclusive && trial.Refusal == nil {
		return needMet()
	}
	unsafe := libvirt.HasErrorCode(trial.Refusal, lv.ErrMigrateUnsafe)
	if found := unmigratableDevice(domain, trial.Version); found.Met == haven.No {
		return found
	}
	if unsafe || (!trial.Conclusive && !n.declaresSharedFilesystems()) {
		if found := n.unsharedDisk(ctx, domain); found.Met == haven.No {
			return found
		}
	}
	switch {
	case !trial.Conclusive:
		return needMet()
	case unsafe:
		return needUnmet("libvirt refuses it: "+trial.Refusal.Error(), "move its disks to shared storage; "+declareShared)
	}
	return needUnmet("libvirt refuses it: "+trial.Refusal.Error(), "remove what libvirt names, or shut the VM down instead")
}

// unmigratableDevice applies the checks of libvirt that depend only on the definition.
func unmigratableDevice(domain *domxml.Node, version uint64) haven.NeedCheck {
	const libvirt10 = 10_000_000 // Later versions depend on what virtiofsd supports.
	devices := domain.Child("devices")
	for _, fs := range devices.All("filesystem") {
		if fs.Child("driver").Attr("type") == "virtiofs" && version < libvirt10 {
			return needUnmet("this version of libvirt cannot migrate the virtiofs share "+fs.Child("target").Attr("dir"),
				"unmount and detach the share ('virsh detach-device'), or upgrade libvirt, QEMU and virtiofsd")
		}
	}
	for _, disk := range devices.All("disk") {
		if disk.Child("transient") != nil {
			return needUnmet("disk "+domxml.TargetOf(disk)+" is transient", "remove its transient element"+editAndRestartAdvice)
		}
	}
	for _, shmem := range devices.All("shmem") {
		if shmem.Attr("role") != "master" {
			return needUnmet("the shared memory "+shmem.Attr("name")+" stays on its host", "remove it, or set role='master'"+editAndRestartAdvice)
		}
	}
	invariant := slices.ContainsFunc(domain.Child("cpu").All("feature"), func(f *domxml.Node) bool { return f.Attr("name") == "invtsc" && f.Attr("policy") == "require" })
	fixed := slices.ContainsFunc(domain.Child("clock").All("timer"), func(t *domxml.Node) bool { return t.Attr("name") == "tsc" && t.Attr("frequency") != "" })
	if invariant && !fixed {
		return needUnmet("its CPU has the feature invtsc without a fixed frequency", "remove the feature, or set the frequency of the tsc timer"+editAndRestartAdvice)
	}
	return needMet()
}

const declareShared = "if they are shared, list their directory under shared_filesystems in each host's qemu.conf (libvirt 11 has it, 9 does not)"

// unsharedDisk finds a writable image on a file system that libvirt does not count as shared.
func (n Needs) unsharedDisk(ctx context.Context, domain *domxml.Node) haven.NeedCheck {
	for _, disk := range domain.Child("devices").All("disk") {
		path := disk.Child("source").Attr("file")
		if path == "" || disk.Child("readonly") != nil {
			continue
		}
		id, err := n.Files.Identify(ctx, domxml.AbsolutePath(path))
		switch fs := fileid.FileSystem(id); {
		case err != nil, fs == "", fs == "fuse.glusterfs", fs == "fuse.quobyte":
		case !fileid.Shared(id) && !n.declaredShared(path):
			return needUnmet("disk "+path+" is on local storage", "move it to shared storage, for example with 'virsh blockcopy'")
		case strings.HasPrefix(fs, "fuse."), fs == "lustre", fs == "virtiofs":
			return needUnmet(fmt.Sprintf("disk %s is on %s, which libvirt does not count as shared storage", path, fs),
				"mount its disks with NFS or the kernel's CephFS client; or, "+declareShared)
		}
	}
	return needMet()
}

var sharedFilesystems = regexp.MustCompile(`(?m)^\s*shared_filesystems\s*=`)

// declaresSharedFilesystems reports whether qemu.conf may override what libvirt counts as shared.
func (n Needs) declaresSharedFilesystems() bool {
	text, err := os.ReadFile(n.Client.Options().ConfigDir + ".conf")
	return (err != nil && !errors.Is(err, os.ErrNotExist)) || sharedFilesystems.Match(text)
}
