package vmneeds

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// needInserted is the image in a CD or floppy drive, named by path or as "POOL/VOLUME". Value is a query.
// Only a live migration has this kind of need. Agents exchange it, so its name and value keep their meaning.
const needInserted haven.NeedKind = "inserted-medium"

// OfRunning lists what the target of a live migration must provide, in the fields MachineType, Networks
// and Host. That is more than a start needs, because nothing of a running VM can be adapted. It must
// run on the VM's host, and does not use QEMU's monitor.
func (n Needs) OfRunning(ctx context.Context, id haven.VMID) (haven.VMNeeds, error) {
	xml, err := n.Client.MigratableDefinition(ctx, id)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	p, err := libvirt.Parse([]byte(xml))
	if err != nil {
		return haven.VMNeeds{}, err
	}
	cpu, err := n.guestCPU(ctx, id)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	resources, err := libvirt.ResourceNeeds(xml)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	s.Remove(s.Root.Child("cpu").All("feature")...) // guestCPU has listed them.
	var media []haven.Need
	n.inUse = map[string]bool{}
	for _, disk := range s.Root.Child("devices").All("disk") {
		source := disk.Child("source")
		if disk.Child("readonly") == nil {
			n.inUse[domxml.LocalImage(source)] = true
		}
		if image := domxml.LocalImage(source); domxml.RemovableDrive(disk) && image != "" {
			media = append(media, n.insertedMediumNeeds(ctx, p.Name, disk, image)...)
			s.Remove(disk)
		} else if source.Attr("startupPolicy") != "" {
			s.RemoveAttr(source, "startupPolicy") // A disk that the guest has is not optional.
		}
	}
	start, err := n.Of(ctx, []byte(s.Result()))
	if err != nil {
		return haven.VMNeeds{Host: cpu}, err
	}
	all := slices.Concat(start, media, resources, cpu)
	return haven.VMNeeds{MachineType: p.Needs.MachineType, Networks: p.Needs.Networks, Host: all}, nil
}

// insertedMediumNeeds returns the need for the image in a drive, unless libvirt would eject it on a target that
// lacks it. A copy will do, because sites keep the same ISO on every host.
func (n Needs) insertedMediumNeeds(ctx context.Context, vm string, drive *domxml.Node, image string) []haven.Need {
	if policy := drive.Child("source").Attr("startupPolicy"); policy == "optional" || policy == "requisite" {
		return nil
	}
	want := url.Values{"vm": {vm}, "drive": {domxml.TargetOf(drive)}}
	if filepath.IsAbs(image) {
		ctx, cancel := context.WithTimeout(ctx, mediumIdentifyTimeout)
		defer cancel()
		size, _ := n.sizeOf(ctx, image) // It may have been deleted.
		want.Set("size", size)
	}
	return []haven.Need{{Kind: needInserted, Name: image, Value: needQuery(want)}}
}

func (n Needs) checkInserted(ctx context.Context, need haven.Need) haven.NeedCheck {
	want, err := url.ParseQuery(need.Value)
	if err != nil {
		return unknownNeedFormat(need)
	}
	what := fmt.Sprintf("the image %s in drive %s", need.Name, want.Get("drive"))
	eject := fmt.Sprintf("eject it on the VM's host: virsh change-media %s %s --eject --live --force", plain.ShellQuote(want.Get("vm")), want.Get("drive"))
	if !filepath.IsAbs(need.Name) {
		result := n.checkVolume(ctx, haven.Need{Kind: NeedVolume, Name: need.Name}, true)
		if result.Met == haven.No {
			return needUnmet(what+" is missing: "+result.Problem, eject)
		}
		return result
	}
	if _, pool := n.mountingPool(need.Name); n.declaredShared(need.Name) || (pool != nil && n.awaitsPool(ctx, need.Name, needQuery(pool))) {
		return needMet()
	}
	switch size, err := n.sizeOf(ctx, need.Name); {
	case pathAbsent(err):
		return needUnmet(what+" does not exist", eject)
	case err != nil && !permanentPathError(err): // With root_squash, QEMU may read what root cannot.
		return storageUnanswered(what, err)
	case size != "" && want.Has("size") && size != want.Get("size"):
		return needUnmet(what+" differs from the one on the VM's host", eject)
	}
	return needMet()
}

// Prepare starts and refreshes the storage pools that a list of needs uses, as [libvirt.Hypervisor.PreparePools]
// does for a definition, and starts its libvirt networks. An error does not mean that the needs are unmet.
func (n Needs) Prepare(ctx context.Context, needs []haven.Need) error {
	var networks, files []string
	var volumes []libvirt.Volume
	for _, need := range needs {
		switch {
		case need.Kind == NeedNetwork:
			networks = append(networks, need.Name)
		case !need.HoldsData() && need.Kind != needInserted:
		case filepath.IsAbs(need.Name):
			files = append(files, need.Name)
		default:
			if pool, volume, ok := strings.Cut(need.Name, "/"); ok {
				volumes = append(volumes, libvirt.Volume{Pool: pool, Name: volume})
			}
		}
	}
	return errors.Join(n.Client.PrepareNetworks(ctx, networks), n.Client.PrepareStorage(ctx, files, volumes))
}
