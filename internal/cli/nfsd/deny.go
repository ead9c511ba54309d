package nfsd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// A host is denied by a read-only export entry for each of its addresses, which
// rpc.mountd prefers to the entry for its network. Its writes then fail. A packet
// filter would make them wait instead, and they would arrive once it is removed.

// Access is whether a host can write to the exports.
type Access string

// The kinds of access.
const (
	Admitted Access = "admitted"
	// Unseen is a host that is not denied, and is no client of this server at any of
	// its addresses. It is off, or uses another address, where a denial would miss it.
	Unseen Access = "unseen"
	// Partial is a denial that was interrupted, or that the exports no longer match.
	Partial Access = "partial"
	Denied  Access = "denied"
)

// Status is the access of one host.
type Status struct {
	Access Access `json:"access"`
	// Denial identifies the last deny command, if the host is or was being denied.
	Denial string `json:"denial,omitempty"`
	Reason string `json:"reason,omitempty"` // for Partial
}

// ErrOtherDenial is returned by Admit when the host has been denied again since
// the caller looked.
var ErrOtherDenial = errors.New("the host has been denied again in the meantime")

// Deny makes all exports read-only for a host and releases its locks. When it
// succeeds, no further write of the host can happen. It returns the released clients.
func (s Server) Deny(ctx context.Context, addrs []netip.Addr) ([]Client, error) {
	if err := s.checkRunning(); err != nil {
		return nil, err
	}
	w, err := s.findWorkers()
	if err != nil {
		return nil, err
	}
	if err := s.checkExportsDir(); err != nil {
		return nil, err
	}
	lock, err := s.lockDenials(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // nothing was written to it
	denials, err := s.planDenials(addrs)
	if err != nil {
		return nil, err
	}
	// The files come first: from then on, exportfs -r and a reboot keep the denial.
	var entries []export
	id := rand.Text()[:12]
	for i := range denials {
		denials[i].id = id
		if err := s.writeDenial(addrs[i], denials[i]); err != nil {
			return nil, err
		}
		entries = append(entries, denials[i].entries...)
	}
	if err := s.addExports(ctx, entries); err != nil {
		return nil, err
	}
	clients, err := s.stopClients(ctx, w, addrs)
	if err != nil {
		return clients, err
	}
	for i, d := range denials {
		d.complete = true
		if err := s.writeDenial(addrs[i], d); err != nil {
			return clients, err
		}
	}
	status, err := s.Status(ctx, addrs)
	if err == nil && status.Access != Denied {
		err = fmt.Errorf("the denial did not take effect: %s", status.Reason)
	}
	return clients, err
}

// stopClients waits for the host's requests and then releases its locks.
func (s Server) stopClients(ctx context.Context, w workers, addrs []netip.Addr) ([]Client, error) {
	clients, err := s.FindClients(addrs)
	if err == nil {
		err = s.drain(ctx, w, clients)
	}
	if err == nil {
		clients, err = s.FindClients(addrs) // The host may have connected during the drain.
	}
	if err != nil {
		return nil, err
	}
	return clients, s.ReleaseLocks(ctx, clients)
}

// planDenials returns the denial for each address, without changing anything.
func (s Server) planDenials(addrs []netip.Addr) ([]denial, error) {
	table, err := s.activeExports()
	if err != nil {
		return nil, err
	}
	if err := s.checkMountsCovered(addrs); err != nil {
		return nil, err
	}
	var denials []denial
	for _, addr := range addrs {
		earlier, err := s.readDenial(addr)
		if err != nil {
			return nil, err
		}
		entries, err := readOnlyOverrides(table, earlier.entries, addr)
		if err != nil {
			return nil, err
		}
		for _, e := range earlier.entries { // Admit must still find them.
			if !hasPath(entries, e.path) {
				entries = append(entries, e)
			}
		}
		denials = append(denials, denial{entries: entries})
	}
	if !slices.ContainsFunc(denials, func(d denial) bool { return len(d.entries) > 0 }) {
		return nil, fmt.Errorf("no export lets %v write, so a denial would prove nothing; check the host's storage_addresses", addrs)
	}
	return denials, nil
}

// Status reports a host's access. For a host that is not denied, it fails if Deny would be refused.
func (s Server) Status(ctx context.Context, addrs []netip.Addr) (Status, error) {
	if err := s.checkRunning(); err != nil {
		return Status{}, err
	}
	var status Status
	if err := s.checkMountsCovered(addrs); err != nil {
		status.Reason = err.Error()
	}
	for _, addr := range addrs {
		d, err := s.readDenial(addr)
		if err != nil {
			return Status{}, err
		}
		status.Denial = cmp.Or(status.Denial, d.id)
		if err := s.verifyDenial(addr, d); err != nil && status.Reason == "" {
			status.Reason = err.Error()
		}
	}
	switch {
	case status.Denial == "":
		return s.admittedStatus(ctx, addrs)
	case status.Reason != "":
		status.Access = Partial
	default:
		status.Access = Denied
	}
	return status, nil
}

func (s Server) admittedStatus(ctx context.Context, addrs []netip.Addr) (Status, error) {
	w, err := s.findWorkers()
	if err == nil {
		err = w.tryDrain(ctx)
	}
	if err != nil {
		return Status{}, err
	}
	if err := s.checkExportsDir(); err != nil {
		return Status{}, err
	}
	if _, err := s.planDenials(addrs); err != nil {
		return Status{}, err
	}
	clients, err := s.FindClients(addrs)
	if err != nil {
		return Status{}, err
	}
	if len(clients) > 0 || s.connected(addrs) {
		return Status{Access: Admitted}, nil
	}
	return Status{Access: Unseen}, nil
}

// verifyDenial checks a denial against the export table and the kernel's caches.
func (s Server) verifyDenial(addr netip.Addr, d denial) error {
	if !d.complete {
		return fmt.Errorf("the denial of %s has not finished", addr)
	}
	table, err := s.activeExports()
	if err != nil {
		return err
	}
	needed, err := readOnlyOverrides(table, d.entries, addr)
	if err != nil {
		return err
	}
	for _, e := range needed {
		if !hasPath(d.entries, e.path) || !hasReadOnlyEntry(table, e, addr) {
			return fmt.Errorf("%s may write to %s", addr, e.directory())
		}
	}
	return s.verifyCaches(addr, needed)
}

// Admit removes a host's denial. If id is not empty, it removes only that denial, so
// that a delayed request cannot undo a later one.
func (s Server) Admit(ctx context.Context, addrs []netip.Addr, id string) error {
	if err := s.checkRunning(); err != nil {
		return err
	}
	lock, err := s.lockDenials(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written to it
	s.CoveredExports = nil
	table, err := s.activeExports()
	if err != nil {
		return err
	}
	var ids, targets []string
	for _, addr := range addrs {
		d, err := s.readDenial(addr)
		if err != nil {
			return err
		}
		if d.id != "" {
			ids = append(ids, d.id)
		}
		for _, e := range d.entries {
			if hasReadOnlyEntry(table, e, addr) {
				targets = append(targets, e.target())
			}
		}
	}
	if id != "" && len(ids) > 0 && !slices.Contains(ids, id) {
		return ErrOtherDenial
	}
	if len(targets) > 0 {
		if err := s.Exportfs(ctx, append([]string{"-u"}, targets...)...); err != nil {
			return err
		}
	}
	for _, addr := range addrs {
		if err := s.removeDenial(addr); err != nil {
			return err
		}
	}
	return nil
}
