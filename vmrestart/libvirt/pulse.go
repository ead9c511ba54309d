package libvirt

import (
	"context"
	"errors"
	"fmt"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// agentChannel is the name of the guest agent's channel.
const agentChannel = "org.qemu.guest_agent.0"

// pingSeconds is how long a guest agent is given to answer.
const pingSeconds = 5

// Heartbeat reports whether the VM's guest agent answers. No means that the guest has the channel open and
// does not answer, as when its kernel hangs. A guest that is booting, or whose agent was stopped, has
// closed it. That is Unknown, as is anything that libvirtd does not report.
//
// Unlike [Client.AskAgent] it sets a timeout. Without one, a hung guest agent blocks a libvirtd worker for
// ever. The cost is that libvirt marks the VM as tainted by a custom command.
func (c *Client) Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	_, err := askGuest(ctx, c, id, "ping guest agent", func(l *lv.Libvirt, d lv.Domain) (lv.OptString, error) {
		return l.QEMUDomainAgentCommand(d, `{"execute":"guest-ping"}`, pingSeconds, 0)
	})
	var le lv.Error
	switch errors.As(err, &le); {
	case err == nil, lv.ErrorNumber(le.Code) == lv.ErrAgentCommandFailed: // An agent that refuses the command is alive.
		return haven.Yes, nil
	case lv.ErrorNumber(le.Code) != lv.ErrAgentUnresponsive:
		return haven.Unknown, err
	}
	const op = "see whether a guest agent is there"
	xml, xmlErr := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return "", err
		}
		return readDomainXML(l, d, 0)
	})
	if xmlErr != nil {
		return haven.Unknown, WrapCallError(op, xmlErr)
	}
	var vm libvirtxml.Domain
	if xmlErr := vm.Unmarshal(xml); xmlErr != nil {
		return haven.Unknown, fmt.Errorf("%s: %w", op, xmlErr)
	}
	if vm.Devices != nil {
		for _, channel := range vm.Devices.Channels {
			if t := channel.Target; t != nil && t.VirtIO != nil && t.VirtIO.Name == agentChannel && t.VirtIO.State == "connected" {
				return haven.No, err
			}
		}
	}
	return haven.Unknown, err
}

// Activity returns the sum of a guest's disk requests and sent packets. Received packets do not count,
// because a hung guest still gets broadcasts. Traffic that bypasses the host's kernel is not seen.
func (c *Client) Activity(ctx context.Context, id haven.VMID) (uint64, error) {
	const op = "read activity"
	n, err := call(ctx, c.slowCalls, op+" of "+string(id), func(_ context.Context, l *lv.Libvirt) (uint64, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return 0, err
		}
		// Do not wait for a job that holds the VM. The disk counters are missing in that case.
		all, err := l.ConnectGetAllDomainStats([]lv.Domain{d}, uint32(lv.DomainStatsBlock|lv.DomainStatsInterface), uint32(lv.ConnectGetAllDomainsStatsNowait))
		if err != nil {
			return 0, err
		}
		if len(all) != 1 {
			return 0, fmt.Errorf("statistics of %d VMs: %w", len(all), haven.ErrUnavailable)
		}
		return activity(all[0].Params)
	})
	return n, WrapCallError(op, err)
}

// activity sums a guest's I/O counters. If the VM has disks, theirs must be present.
func activity(params []lv.TypedParam) (sum uint64, err error) {
	disks, disk, network := true, false, false
	for _, p := range params {
		parts := strings.SplitN(p.Field, ".", 3)
		count, isCount := p.Value.I.(uint64)
		switch {
		case p.Field == "block.count":
			disks = p.Value.I != uint32(0)
		case len(parts) < 3 || !isCount:
		case parts[0] == "block" && (parts[2] == "rd.reqs" || parts[2] == "wr.reqs" || parts[2] == "fl.reqs"):
			disk, sum = true, sum+count
		case parts[0] == "net" && parts[2] == "tx.pkts":
			network, sum = true, sum+count
		}
	}
	if (disks && !disk) || (!disk && !network) {
		return 0, fmt.Errorf("libvirt returned no statistics: %w", haven.ErrUnavailable)
	}
	return sum, nil
}
