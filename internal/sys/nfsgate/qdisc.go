package nfsgate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// The filter's place on the qdisc. The first priority runs before libvirt's bandwidth limit, which ends the search.
const (
	filterPriority = 1
	filterHandle   = 0x4856
)

// libvirtPause is how long a lost filter waits for its repair. To change a bandwidth limit, libvirt deletes the
// ingress qdisc, runs a few tc commands and adds the qdisc again. That fails if the qdisc is back too early.
const libvirtPause = 500 * time.Millisecond

// ingressQdisc is the hook before Linux 6.6: a classifier on the ingress qdisc. A clsact qdisc would take the same
// place, and libvirt could not delete it.
type ingressQdisc struct {
	attached []int // the devices that had the filter after the last call
}

func (q *ingressQdisc) ensure(ctx context.Context, devices []int, p *program) error {
	var attached, missing []int
	for _, device := range devices {
		// After an error, the attempt to attach shows whether it lasts.
		if filter, _ := findClassifier(device); filter != nil && filter.Id == int(p.id) {
			attached = append(attached, device)
		} else {
			missing = append(missing, device)
		}
	}
	if slices.ContainsFunc(missing, func(device int) bool { return slices.Contains(q.attached, device) }) {
		sleep.For(ctx, libvirtPause)
	}
	var first error
	for _, device := range missing {
		err := addClassifier(device, p)
		if err == nil {
			attached = append(attached, device)
		} else if first == nil {
			first = attachError(device, err)
		}
	}
	q.attached = attached
	return first
}

// clear leaves the qdisc, because libvirt may have made it. An empty one does nothing.
func (*ingressQdisc) clear(device int) error {
	filter, err := findClassifier(device)
	if filter == nil {
		return err
	}
	return netlink.FilterDel(classifier(device, -1))
}

func classifier(device, programFD int) *netlink.BpfFilter {
	return &netlink.BpfFilter{
		LinkIndex: device, Parent: netlink.HANDLE_MIN_INGRESS, Priority: filterPriority, Handle: filterHandle, Protocol: unix.ETH_P_ALL,
		Fd: programFD, Name: objectName, DirectAction: true,
	}
}

// addClassifier attaches p. It replaces the program of an earlier process in one step.
func addClassifier(device int, p *program) error {
	qdisc := &netlink.Ingress{LinkIndex: device, Parent: netlink.HANDLE_INGRESS, Handle: netlink.MakeHandle(0xffff, 0)}
	if err := netlink.QdiscAdd(qdisc); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return netlink.FilterReplace(classifier(device, p.FD()))
}

// findClassifier returns Haven's classifier on a device, or nil.
func findClassifier(device int) (*netlink.BpfFilter, error) {
	filters, err := netlink.FilterList(&netlink.Device{Index: device}, netlink.HANDLE_MIN_INGRESS)
	for _, f := range filters {
		if filter, ok := f.(*netlink.BpfFilter); ok && filter.Name == objectName {
			return filter, nil
		}
	}
	return nil, err
}
