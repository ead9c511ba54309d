package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/localnet"
)

// AskAgent returns nil if the VM's guest agent answers. libvirtd waits 5 s for an agent that has never
// answered, but for one that hangs later it waits until the VM is reset. Meanwhile no further request
// is sent to that VM.
func (c *Client) AskAgent(ctx context.Context, id haven.VMID) error {
	_, err := askGuest(ctx, c, id, "ask guest agent", func(l *lv.Libvirt, d lv.Domain) (struct{}, error) {
		// Query the time, because libvirt has no ping call, and a raw agent command taints the VM.
		_, _, err := l.DomainGetTime(d, 0)
		var le lv.Error
		if errors.As(err, &le) && lv.ErrorNumber(le.Code) == lv.ErrAgentCommandFailed {
			err = nil // The agent refused the command, so it is alive.
		}
		return struct{}{}, err
	})
	return err
}

// Limits of TryPort.
const (
	maxGuestAddresses = 8           // of one source
	guestDialLimit    = time.Second // for one address
)

// TryPort returns nil if a TCP port of the VM accepts a connection from this host. It takes the
// guest's addresses from libvirt's DHCP leases, else from the guest agent, else from the host's ARP
// table.
func (c *Client) TryPort(ctx context.Context, id haven.VMID, port int) error {
	_, _, err := c.connectToGuest(ctx, id, port, leasedAddresses, agentAddresses, c.neighbours)
	if err != nil {
		return fmt.Errorf("try port %d of VM %s: %w", port, id, err)
	}
	return nil
}

// RehearsePort is TryPort as it would work on a host where the VM has just started. It does not use the ARP table,
// which has a guest only after it has talked to that very host. If the connection needed an address of this host
// that libvirt does not provide, it returns that subnet.
func (c *Client) RehearsePort(ctx context.Context, id haven.VMID, port int) (netip.Prefix, error) {
	addr, source, err := c.connectToGuest(ctx, id, port, leasedAddresses, agentAddresses)
	leased := source == 0
	if err != nil || leased {
		return netip.Prefix{}, err
	}
	host, _ := localnet.ReadHost(c.opts.ProcRoot) // After an error, the subnet is unknown.
	return host.SubnetOf(addr), nil
}

// addressSource finds the IP addresses of a guest.
type addressSource = func(*lv.Libvirt, lv.Domain) ([]netip.Addr, error)

func leasedAddresses(l *lv.Libvirt, d lv.Domain) ([]netip.Addr, error) {
	found, err := l.DomainInterfaceAddresses(d, uint32(lv.DomainInterfaceAddressesSrcLease), 0)
	return guestAddresses(found), err
}

func agentAddresses(l *lv.Libvirt, d lv.Domain) ([]netip.Addr, error) {
	found, err := l.DomainInterfaceAddresses(d, uint32(lv.DomainInterfaceAddressesSrcAgent), 0)
	return guestAddresses(found), err
}

// connectToGuest tries a port at the addresses from each source in turn. It returns the address that accepted the
// connection, and the index of its source.
func (c *Client) connectToGuest(ctx context.Context, id haven.VMID, port int, sources ...addressSource) (netip.Addr, int, error) {
	var lookupErr, dialErr error
	for i, source := range sources {
		found, err := askGuest(ctx, c, id, "find addresses", source)
		if err != nil {
			lookupErr = err
			continue
		}
		for _, addr := range found[:min(len(found), maxGuestAddresses)] {
			err := c.dialGuest(ctx, netip.AddrPortFrom(addr, uint16(port)))
			if err == nil {
				return addr, i, nil
			}
			dialErr = cmp.Or(dialErr, err) // The first address is usually the guest's main one.
		}
	}
	switch {
	case dialErr != nil:
		return netip.Addr{}, 0, dialErr
	case lookupErr != nil:
		return netip.Addr{}, 0, fmt.Errorf("its IP address is unknown: %w", lookupErr)
	}
	return netip.Addr{}, 0, errors.New("its IP address is unknown")
}

// guestAddresses returns the routable addresses of a guest. It drops others, such as loopback
// addresses, which would lead to this host.
func guestAddresses(found []lv.DomainInterface) (all []netip.Addr) {
	for _, i := range found {
		for _, a := range i.Addrs {
			addr, err := netip.ParseAddr(a.Addr)
			if err == nil && (addr.IsGlobalUnicast() || addr.IsPrivate()) {
				all = append(all, addr.Unmap())
			}
		}
	}
	return all
}

// neighbours returns the addresses of a VM's network cards from the host's ARP table. libvirt can do
// that too, but version 9.0 fails on newer kernels ("wrong nlmsg len").
func (c *Client) neighbours(l *lv.Libvirt, d lv.Domain) ([]netip.Addr, error) {
	xml, err := readDomainXML(l, d, 0)
	if err != nil {
		return nil, err
	}
	var vm libvirtxml.Domain
	if err := vm.Unmarshal(xml); err != nil {
		return nil, fmt.Errorf("read definition: %w", err)
	}
	// Use the table of PID 1, because the lab's tests run outside the host's network namespace.
	table, err := os.ReadFile(filepath.Join(c.opts.ProcRoot, "1/net/arp"))
	if err != nil || vm.Devices == nil {
		return nil, err
	}
	var all []netip.Addr
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line) // address, type, flags, hardware address, mask, device
		if len(fields) < 4 {
			continue
		}
		addr, err := netip.ParseAddr(fields[0])
		if err == nil && slices.ContainsFunc(vm.Devices.Interfaces, func(i libvirtxml.DomainInterface) bool {
			return i.MAC != nil && strings.EqualFold(i.MAC.Address, fields[3])
		}) {
			all = append(all, addr)
		}
	}
	return all, nil
}

func (c *Client) dialGuest(ctx context.Context, addr netip.AddrPort) error {
	ctx, cancel := context.WithTimeout(ctx, guestDialLimit)
	defer cancel()
	conn, err := c.opts.Net.DialContext(ctx, "tcp", addr.String())
	if err != nil {
		return err
	}
	local, errLocal := netip.ParseAddrPort(conn.LocalAddr().String())
	_ = conn.Close() // It took the connection; nothing was written.
	if errLocal == nil && local.Addr().Unmap() == addr.Addr() {
		return errors.New(strconv.Quote(addr.String()) + " is this host's own address")
	}
	return nil
}

// askGuest makes a call that may wait for the guest. It allows one such call for each VM at a time, so
// that a hung guest blocks at most one connection.
func askGuest[T any](ctx context.Context, c *Client, id haven.VMID, op string, ask func(*lv.Libvirt, lv.Domain) (T, error)) (T, error) {
	c.mu.Lock()
	_, busy := c.pendingGuestCalls[id]
	c.pendingGuestCalls[id] = struct{}{}
	c.mu.Unlock()
	if busy {
		var none T
		return none, &Error{Op: op, Kind: haven.ErrUnavailable, Err: errors.New("it has not answered the previous request")}
	}
	// Clear the flag before the result is returned, because the caller may ask again at once.
	over := sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pendingGuestCalls, id)
	})
	answer, err := callThen(ctx, c.guestAgentConns, op+" of "+string(id), func(_ context.Context, l *lv.Libvirt) (T, error) {
		defer over()
		d, err := LookupDomain(l, id)
		if err != nil {
			var none T
			return none, err
		}
		return ask(l, d)
	}, over)
	return answer, WrapCallError(op, err)
}
