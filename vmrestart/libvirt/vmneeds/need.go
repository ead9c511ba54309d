package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// The kinds of need besides haven.NeedDisk and haven.NeedMedium. They are stored in the
// ledger, so their names and values keep their meaning. A "query" is a URL query string.
const (
	// NeedOptionalDisk is a NeedDisk that may be absent, but may not be another file.
	NeedOptionalDisk haven.NeedKind = "optional-disk"
	// NeedDirectory is a directory that the guest mounts. Value is its identity.
	NeedDirectory haven.NeedKind = "directory"
	// NeedVolume is a disk named "POOL/VOLUME". Value is a query that describes the pool's
	// source and the volume's identity. A NeedMedium that is a volume has the same form.
	NeedVolume haven.NeedKind = "volume"
	// NeedSecret is a secret, named by UUID or "TYPE:USAGE". With a UUID, Value is the usage type.
	NeedSecret haven.NeedKind = "secret"
	// NeedFile is a path that must exist, whatever it holds. Value says what it is for.
	NeedFile haven.NeedKind = "file"
	// NeedFirmware is a flash image. Value is its size in bytes, if known.
	NeedFirmware haven.NeedKind = "firmware"
	// NeedFilter is a network filter, with the filters that it refers to.
	NeedFilter haven.NeedKind = "nwfilter"
	// NeedNetwork is the host devices that a libvirt network forwards to. Value is a portgroup, if any.
	NeedNetwork haven.NeedKind = "network"
	// NeedInterface is a network device of the host.
	NeedInterface haven.NeedKind = "interface"
	// NeedEmulator is a QEMU, named by a query. Value is a query of what it must support.
	NeedEmulator haven.NeedKind = "emulator"
	// NeedCPU is named like a NeedEmulator. Value is a query of CPU features.
	NeedCPU haven.NeedKind = "cpu"
	// NeedBlockDriver is a loadable block driver of QEMU. Value is the emulator's path.
	NeedBlockDriver haven.NeedKind = "block-driver"
	// NeedSecurityDriver is a security model of libvirt, such as "selinux".
	NeedSecurityDriver haven.NeedKind = "security-driver"
	// NeedHugePages is named by the page size in KiB, 0 for the default. Value is a query.
	NeedHugePages haven.NeedKind = haven.NeedHugePages
	// NeedName is the VM's name, which no other domain may have. Value is the VM's UUID.
	NeedName haven.NeedKind = "name"
	// NeedAddress is a name or address that leads the VM's host to itself. Value says where a server must
	// listen, as in "udp/5000" or, for either of two ports, "tcp/3300,6789". It is empty if none must.
	NeedAddress haven.NeedKind = "address"
	// NeedLocalExport is an NBD export without a name, at a loopback "HOST:PORT". Nothing identifies its
	// data, so only the VM's own host meets it.
	NeedLocalExport haven.NeedKind = "local-export"
)

// checksAtOnce is how many needs Check works on concurrently, so that one path on hung
// storage does not keep the other needs of a call from being checked.
const checksAtOnce = 64

// Files identifies files and block devices without blocking past its context.
type Files interface {
	// Identify returns an identity in the format of package fileid. Errors wrap
	// fs.ErrNotExist or fs.ErrPermission where these apply.
	Identify(ctx context.Context, path string) (string, error)
}

// Needs lists what a VM requires of a host, and checks such lists against this host.
type Needs struct {
	Client *libvirt.Client
	Files  Files
	// SharedPaths are paths that the operator declares to be right on every host, with
	// everything below them. Check looks only at the block devices among them; see checkDevice.
	SharedPaths []string
	// Unmounted, if set, returns the mount point above a path on which nothing is mounted, or "".
	Unmounted func(ctx context.Context, path string) string

	// inUse has the images to which a guest that is to migrate writes, named as by LocalImage.
	inUse map[string]bool
	// readDevice replaces fileid.ReadBlockDevice in tests.
	readDevice func(path string) fileid.BlockDevice
}

// Of lists the needs of a definition, sorted and without duplicates. It must run on the
// VM's own host. While the VM is active it also reads the live definition, which names
// backing chains and the firmware that libvirt selected. It fails when libvirt or the
// storage does not answer; the caller tries again later.
func (n Needs) Of(ctx context.Context, xml []byte) ([]haven.Need, error) {
	p, err := libvirt.Parse(xml)
	if err != nil {
		return nil, err
	}
	l := needList{Needs: n, def: &libvirtxml.Domain{}}
	if err := l.def.Unmarshal(string(xml)); err != nil {
		return nil, fmt.Errorf("parse definition: %w", err)
	}
	l.def.Devices = cmp.Or(l.def.Devices, &libvirtxml.DomainDeviceList{})
	l.def.OS = cmp.Or(l.def.OS, &libvirtxml.DomainOS{})
	if l.live, err = n.Client.ActiveDefinition(ctx, p.ID); err != nil {
		return nil, fmt.Errorf("list the needs of VM %s: %w", p.Name, err)
	}
	l.add(NeedName, p.Name, string(p.ID))
	for _, part := range []func(context.Context) error{l.disks, l.directories, l.firmware, l.emulator, l.cpu} {
		if err := part(ctx); err != nil {
			return nil, fmt.Errorf("list the needs of VM %s: %w", p.Name, err)
		}
	}
	l.otherSecrets()
	l.bootFiles()
	l.deviceFiles()
	l.interfaces()
	l.addHugePages()
	l.tscFrequency()
	l.otherServers()
	if err := l.addHostLocalAddresses(); err != nil {
		return nil, fmt.Errorf("list the needs of VM %s: %w", p.Name, err)
	}
	slices.SortFunc(l.all, func(a, b haven.Need) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value))
	})
	return slices.Compact(l.all), nil
}

// needList collects the needs of one VM.
type needList struct {
	Needs
	def  *libvirtxml.Domain // Devices and OS are not nil
	live *libvirtxml.Domain // nil unless the VM is active
	all  []haven.Need
	// endpoints are the addresses that the VM uses. It needs one of each group.
	endpoints [][]endpoint
}

// add records a need, unless it has no name.
func (l *needList) add(kind haven.NeedKind, name, value string) {
	if name != "" {
		l.all = append(l.all, haven.Need{Kind: kind, Name: name, Value: value})
	}
}

// Check returns this host's result for each need, in the same order. It changes nothing,
// and returns when ctx ends: what it could not find out by then is Unknown.
//
// home says that this host listed the needs. Its local files are then the right ones,
// and the huge pages in use may be the VM's own.
func (n Needs) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	results := make([]haven.NeedCheck, len(needs))
	slots := make(chan struct{}, checksAtOnce)
	var checks sync.WaitGroup
	for i, need := range needs {
		slots <- struct{}{} // Every check ends with ctx.
		checks.Go(func() {
			results[i] = n.check(ctx, need, home)
			<-slots
		})
	}
	checks.Wait()
	return results
}

func (n Needs) check(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	switch need.Kind {
	case haven.NeedDisk, NeedOptionalDisk, NeedDirectory:
		return n.checkPathIdentity(ctx, need, home)
	case haven.NeedMedium:
		return n.checkMedium(ctx, need, home)
	case NeedVolume:
		return n.checkVolume(ctx, need, home)
	case NeedSecret:
		return n.checkSecret(ctx, need)
	case NeedFile:
		if need.Value == useSocket && !home {
			return n.checkSocket(ctx, need)
		}
		return n.checkFile(ctx, need)
	case NeedAddress:
		return n.checkAddress(need, home)
	case NeedLocalExport:
		return checkLocalExport(need, home)
	case NeedFirmware:
		return n.checkFirmware(ctx, need)
	case haven.NeedFirmwarePlace:
		return checkFirmwarePlace(need, fileid.ReadMounts)
	case NeedFilter:
		return n.checkFilter(ctx, need)
	case NeedNetwork:
		return n.checkNetwork(ctx, need)
	case NeedInterface:
		return n.checkInterface(need)
	case NeedEmulator:
		return n.checkEmulator(ctx, need)
	case NeedCPU:
		return n.checkCPU(ctx, need)
	case NeedBlockDriver:
		return n.checkBlockDriver(ctx, need)
	case NeedSecurityDriver:
		return n.checkSecurityDriver(ctx, need)
	case NeedHugePages:
		return n.checkHugePages(need, home)
	case NeedName:
		return n.checkName(ctx, need)
	case haven.NeedGuestCPU, haven.NeedWayBack:
		return n.checkGuestCPU(ctx, need)
	case needTSCFrequency:
		return n.checkTSC(ctx, need)
	case needInserted:
		return n.checkInserted(ctx, need)
	case libvirt.NeedListenAddress, libvirt.NeedFreePort, libvirt.NeedFreeTap, libvirt.NeedHostCPUs, libvirt.NeedHostNodes:
		return n.checkResource(need)
	default:
		return unknownNeedFormat(need)
	}
}

func needMet() haven.NeedCheck { return haven.NeedCheck{Met: haven.Yes} }

func needUnmet(problem, fix string) haven.NeedCheck {
	return haven.NeedCheck{Met: haven.No, Problem: problem, Fix: fix}
}

// unknownNeedFormat is the result for a need that this version cannot interpret.
func unknownNeedFormat(need haven.Need) haven.NeedCheck {
	return haven.NeedCheck{
		Met:     haven.Unknown,
		Problem: fmt.Sprintf("this version of Haven cannot check the requirement %s %s", need.Kind, need.Name),
		Fix:     "run the same version of Haven on all hosts",
	}
}

// libvirtUnanswered is the result when libvirt gave no usable answer about what.
func libvirtUnanswered(what string, err error) haven.NeedCheck {
	return haven.NeedCheck{
		Met:     haven.Unknown,
		Problem: fmt.Sprintf("cannot check %s: %v", what, err),
		Fix:     "check that libvirt answers: virsh version",
	}
}

// needLookupFailed is the result when a secondary driver of libvirt, such as "secret", was
// asked about what and returned an error other than "not found".
func needLookupFailed(what, driver string, err error) haven.NeedCheck {
	if !libvirt.DriverMissing(err) {
		return libvirtUnanswered(what, err)
	}
	return needUnmet(fmt.Sprintf("%s is not available: libvirt has no %s driver", what, driver),
		fmt.Sprintf("install libvirt's %s driver; with modular daemons: systemctl enable --now virt%sd.socket", driver, driver))
}

// needQuery encodes a need's value. It leaves out empty fields, and keeps paths readable.
func needQuery(q url.Values) string {
	clean := url.Values{}
	for key, values := range q {
		clean[key] = sortedNames(slices.Clone(values))
	}
	return strings.NewReplacer("%2F", "/", "%3A", ":").Replace(clean.Encode())
}

// checkName looks for a domain that would make libvirt refuse the VM's definition.
func (n Needs) checkName(ctx context.Context, need haven.Need) haven.NeedCheck {
	result, err := libvirt.Query(ctx, n.Client, "look up name", func(_ context.Context, l *lv.Libvirt) (haven.NeedCheck, error) {
		d, err := l.DomainLookupByName(need.Name)
		switch {
		case err == nil && string(libvirt.VMIDOf(d.UUID)) == need.Value:
			return needMet(), nil
		case err == nil:
			return needUnmet(fmt.Sprintf("another domain (UUID %s) has the name %s", libvirt.VMIDOf(d.UUID), need.Name),
				fmt.Sprintf("rename or undefine the other domain: virsh domrename %s NEW-NAME", libvirt.VMIDOf(d.UUID))), nil
		case !lv.IsNotFound(err):
			return haven.NeedCheck{}, err
		}
		// The VM may have been defined between the two calls.
		if d, err = libvirt.LookupDomain(l, haven.VMID(need.Value)); lv.IsNotFound(err) || (err == nil && d.Name == need.Name) {
			return needMet(), nil
		}
		return needUnmet(fmt.Sprintf("domain %s has the UUID of %s", d.Name, need.Name),
			fmt.Sprintf("if it is an old definition of this VM, rename it: virsh domrename %s %s", need.Value, plain.ShellQuote(need.Name))), err
	})
	if err != nil {
		return libvirtUnanswered("the name "+need.Name, err)
	}
	return result
}

// sortedNames sorts a list in place, and removes duplicates and the empty name.
func sortedNames(names []string) []string {
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
