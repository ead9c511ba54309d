// Package nfs is a fence driver that has a Linux NFS server deny a host write access.
// "Off" means that the host cannot write to that server; it may still be running.
// The work is done on the server by "haven nfs fence", usually called through SSH.
package nfs

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Config describes one host at one server.
type Config struct {
	// Addresses are all addresses from which the host may reach the server.
	Addresses []netip.Addr
	// Server runs "haven nfs fence" with args on the server and returns the end of its
	// output. It must fail unless the command exits with 0, and must have a timeout.
	Server func(ctx context.Context, args ...string) (string, error)

	// The rest is needed only by Drain and Refresh.

	// Paths are where the host has mounted the server's exports.
	Paths []string
	// MountInfo returns this machine's /proc/self/mountinfo.
	MountInfo func() ([]byte, error)
	// Probe calls statfs on a mount, which always asks the server. It must have a timeout.
	Probe func(ctx context.Context, mountPoint string) error
	// DropCaches makes this machine's kernel forget its cached access rights. It must have a timeout.
	DropCaches func(ctx context.Context) error
}

// Driver is a [fencing.Driver] for one host at one server.
type Driver struct {
	cfg    Config
	answer *regexp.Regexp
}

// New returns a driver. It does not contact the server.
func New(cfg Config) (*Driver, error) {
	if len(cfg.Addresses) == 0 || cfg.Server == nil {
		return nil, errors.New("nfs: the host's addresses and a way to reach the server are needed")
	}
	return &Driver{cfg: cfg, answer: regexp.MustCompile(`(?:^|\s)access=([a-z]+)(?: denial=([A-Z0-9]+))?(?:\s|$)`)}, nil
}

// answer is what the server reports after each action.
type answer struct{ access, denial, text string }

func (d *Driver) ask(ctx context.Context, args ...string) (answer, error) {
	for _, a := range d.cfg.Addresses {
		args = append(args, a.String())
	}
	text, err := d.cfg.Server(ctx, args...)
	if err != nil {
		return answer{}, fmt.Errorf("run %s on the NFS server: %w", args[0], err)
	}
	// Use the last match, because a client's name is printed earlier and can be any text.
	all := d.answer.FindAllStringSubmatch(text, -1)
	if len(all) == 0 {
		return answer{}, fmt.Errorf("run %s on the NFS server: the output %q is not that of \"haven nfs fence\"", args[0], text)
	}
	last := all[len(all)-1]
	return answer{last[1], last[2], text}, nil
}

// Power reads "off" while the host is denied, and "on" while it is an admitted client.
// For a host that is not denied and that the server does not see, it returns ErrNoState:
// the host may be using another address, where a denial would miss it.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	a, err := d.ask(ctx, "status")
	r.Finish = time.Now()
	switch {
	case err != nil:
	case a.access == "denied":
		r.State = haven.PowerOff
	case a.access == "admitted":
		r.State = haven.PowerOn
	case a.access == "unseen":
		err = fmt.Errorf("%w: the NFS server has no client at %v; if the host is running, check its mounts and storage_addresses", fencing.ErrNoState, d.cfg.Addresses)
	default:
		err = fmt.Errorf("the NFS server has neither denied nor admitted the host: %s", a.text)
	}
	return r, err
}

// Set denies the host for ActionOff, and returns once the host can no longer write.
// ActionOn restores access; the host must have rebooted or passed Drain.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	switch action {
	case haven.ActionOff:
		return d.deny(ctx, permit)
	case haven.ActionOn:
		return d.admit(ctx, permit)
	default:
		return fmt.Errorf("%w: an NFS server cannot %s a host", fencing.ErrUnsupported, action)
	}
}

func (d *Driver) deny(ctx context.Context, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	a, err := d.ask(ctx, "deny")
	if err == nil && a.access != "denied" {
		err = fmt.Errorf("the NFS server did not deny the host: %s", a.text)
	}
	return err
}

// admit restores the host's access. The request carries the denial ID that was read before
// the permit check, so a delayed request cannot undo a later denial.
func (d *Driver) admit(ctx context.Context, permit fencing.Permit) error {
	a, err := d.ask(ctx, "status")
	if err != nil || a.admitted() {
		return err
	}
	if a.denial == "" {
		return fmt.Errorf("the NFS server did not name its denial: %s", a.text)
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	if a, err = d.ask(ctx, "admit", "--denial", a.denial); err == nil && !a.admitted() {
		err = fmt.Errorf("the NFS server did not admit the host: %s", a.text)
	}
	return err
}

func (a answer) admitted() bool { return a.access == "admitted" || a.access == "unseen" }

// Identity is empty: the server has no GUID for the host.
func (d *Driver) Identity(context.Context) (fencing.GUID, error) { return "", nil }
