package vmneeds

import (
	"context"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// maxFilters bounds how many network filters one check follows.
const maxFilters = 256

// interfaces lists what network interfaces need besides their network or bridge, which
// are in VMNeeds.Networks.
func (l *needList) interfaces() {
	for i := range l.def.Devices.Interfaces {
		nic := &l.def.Devices.Interfaces[i]
		if nic.FilterRef != nil {
			l.add(NeedFilter, nic.FilterRef.Filter, "")
		}
		if nic.ROM != nil && nic.ROM.File != nil && filepath.IsAbs(*nic.ROM.File) && nic.ROM.Enabled != "no" {
			l.addFile(useBoot, *nic.ROM.File)
		}
		if nic.Script != nil && filepath.IsAbs(nic.Script.Path) {
			l.addFile(useProgram, nic.Script.Path)
		}
		if nic.Target != nil && nic.Target.Managed == "no" {
			l.add(NeedInterface, nic.Target.Dev, "")
		}
		if nic.Backend != nil {
			l.addParentDirectory(nic.Backend.LogFile)
		}
		l.interfaceEndpoints(nic)
		switch s := nic.Source; {
		case s == nil:
		case s.Network != nil:
			l.add(NeedNetwork, s.Network.Network, s.Network.PortGroup)
		case s.Direct != nil:
			l.add(NeedInterface, s.Direct.Dev, "")
		case s.User != nil:
			l.add(NeedInterface, s.User.Dev, "")
		case s.VHostUser != nil && (nic.Backend == nil || nic.Backend.Type != "passt"):
			l.vhostUser(s.VHostUser.Chardev)
		}
	}
}

func (n Needs) hasInterface(name string) bool {
	_, err := os.Stat(filepath.Join(n.Client.Options().SysRoot, "class/net", name))
	return err == nil
}

func (n Needs) checkInterface(need haven.Need) haven.NeedCheck {
	if n.hasInterface(need.Name) {
		return needMet()
	}
	return needUnmet("network device "+need.Name+" does not exist",
		"give a device this name, or connect the VM through a libvirt network that each host defines with its own device")
}

// checkNetwork checks the contents of a libvirt network. That the network is missing is no
// finding here, unless a portgroup is needed: HostCapabilities.Networks reports it.
func (n Needs) checkNetwork(ctx context.Context, need haven.Need) haven.NeedCheck {
	what := "libvirt network " + need.Name
	network, err := n.Client.ReadNetwork(ctx, need.Name)
	if err != nil && !libvirt.HasErrorCode(err, lv.ErrNoNetwork) && !libvirt.DriverMissing(err) {
		return libvirtUnanswered(what, err)
	}
	if need.Value != "" && !slices.ContainsFunc(network.PortGroups, func(g libvirtxml.NetworkPortGroup) bool { return g.Name == need.Value }) {
		return needUnmet(what+" has no portgroup "+need.Value,
			fmt.Sprintf("add it as on the VM's host: virsh net-update %s add portgroup FILE --live --config", plain.ShellQuote(need.Name)))
	}
	if devices := libvirt.ForwardDevices(&network); len(devices) > 0 && !slices.ContainsFunc(devices, n.hasInterface) {
		return needUnmet(fmt.Sprintf("%s uses the device %s, which does not exist", what, devices[0]),
			"create the device, or correct the network: virsh net-edit "+plain.ShellQuote(need.Name))
	}
	return needMet()
}

// checkFilter checks a network filter and every filter that it refers to.
func (n Needs) checkFilter(ctx context.Context, need haven.Need) haven.NeedCheck {
	missing, err := libvirt.Query(ctx, n.Client, "read network filter", func(_ context.Context, l *lv.Libvirt) (string, error) {
		queue := []string{need.Name}
		for i := 0; i < min(len(queue), maxFilters); i++ {
			refs, err := filterReferences(l, queue[i])
			if err != nil {
				return queue[i], err
			}
			for _, ref := range refs {
				if !slices.Contains(queue, ref) {
					queue = append(queue, ref)
				}
			}
		}
		return "", nil
	})
	switch {
	case libvirt.HasErrorCode(err, lv.ErrNoNwfilter):
		return needUnmet("network filter "+missing+" is not defined",
			fmt.Sprintf("copy it from the VM's host: virsh nwfilter-dumpxml %s there, virsh nwfilter-define here", plain.ShellQuote(missing)))
	case err != nil:
		return needLookupFailed("network filter "+need.Name, "nwfilter", err)
	}
	return needMet()
}

func filterReferences(l *lv.Libvirt, name string) ([]string, error) {
	f, err := l.NwfilterLookupByName(name)
	if err != nil {
		return nil, err
	}
	text, err := l.NwfilterGetXMLDesc(f, 0)
	if err != nil {
		return nil, err
	}
	// libvirtxml would also parse the rules, and fail on any that it does not know.
	var filter struct {
		Refs []struct {
			Name string `xml:"filter,attr"`
		} `xml:"filterref"`
	}
	if err := xml.Unmarshal([]byte(text), &filter); err != nil {
		return nil, fmt.Errorf("parse network filter %s: %w", name, err)
	}
	var refs []string
	for _, r := range filter.Refs {
		refs = append(refs, r.Name)
	}
	return refs, nil
}
