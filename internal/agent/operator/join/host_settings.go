package join

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	addressKey = "address"
	noBMC      = "none" // given as the BMC's address for a host that has no BMC
)

// newInvitation builds an invitation, which holds the new host's settings, from an operator's request. The
// caller sets its creation and expiry times.
func newInvitation(cfg *config.Config, q client.InviteAct, secret enroll.Secret) (ledger.Invitation, error) {
	inv := ledger.Invitation{Host: q.Host, Hash: secret.Hash(), By: q.By, Untested: q.Force}
	values, err := bmcValues(cfg, q)
	if err != nil {
		return inv, err
	}
	for key, value := range values {
		if name, ok := config.SecretName(value); ok && config.HoldsSecret(config.HostKey(q.Host, key)) {
			sealed, err := config.SealSecret([][]byte{secret[:]}, name, config.NewSecret(q.BMCPassword))
			if err != nil {
				return inv, err
			}
			inv.Secrets = append(inv.Secrets, ledger.NewSecret{Name: name, Data: sealed})
		}
	}
	values[addressKey], values["zone"] = q.Address, q.Zone
	if q.Witness {
		values["role"] = string(haven.RoleWitness)
	}
	for key, value := range q.Set {
		if values[key] != "" {
			return inv, fmt.Errorf("%s is given twice; leave it out of --set", key)
		}
		values[key] = value
	}
	if text := values[addressKey]; text != "" {
		if _, err := netip.ParseAddr(text); err != nil {
			return inv, fmt.Errorf("address %q: want an IP address, such as 10.0.0.12", text)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if values[key] != "" {
			inv.Values = append(inv.Values, ledger.NewValue{Key: key, Value: values[key]})
		}
	}
	return inv, nil
}

// bmcValues returns the settings for the BMC that a request names.
func bmcValues(cfg *config.Config, q client.InviteAct) (map[string]string, error) {
	values := map[string]string{}
	switch {
	case q.BMC+q.BMCUser+q.BMCPassword+q.BMCPin == "":
		return values, nil
	case q.Witness:
		return nil, errors.New("a witness is never fenced, so it takes no BMC")
	case q.BMC == noBMC && q.BMCUser+q.BMCPassword+q.BMCPin == "":
		if len(cfg.Fencing.Levels) > 0 && q.Set["fencing.levels"] == "" {
			values["fencing.levels"] = "[]"
			if !cfg.Fencing.Lease { // The action none would also forbid the revocation of the host's lease.
				values["fencing.action"] = string(haven.ActionNone)
			}
		}
		return values, nil
	case q.BMC == "" || q.BMC == noBMC:
		return nil, client.ErrorCause{Text: "a BMC pin, user or password needs the BMC's address", Fields: []string{"bmc"}}.Err("; add --bmc ADDRESS")
	}
	name, err := bmcDevice(cfg.Fencing)
	if err != nil {
		return nil, err
	}
	prefix := "fencing.devices." + name + "."
	if _, inherited := cfg.Fencing.Devices[name]; !inherited {
		for key, value := range map[string]string{prefix + "driver": "ipmi", "fencing.levels": "[[" + name + "]]"} {
			if q.Set[key] == "" {
				values[key] = value
			}
		}
	}
	values[prefix+"address"], values[prefix+"username"] = q.BMC, q.BMCUser
	if q.BMCPin != "" {
		values[prefix+"redfish.pin"], values[prefix+"driver"] = q.BMCPin, "redfish"
		if q.Set[prefix+"driver"] == "redfish" {
			delete(values, prefix+"driver")
		}
	}
	if q.BMCPassword != "" {
		values[prefix+"password_file"] = config.SecretPrefix + config.SecretNameFor(config.HostKey(q.Host, prefix+"password_file"))
	}
	return values, nil
}

// bmcDevice returns the name of the cluster's fence device that stands for a host's BMC.
func bmcDevice(f config.Fencing) (string, error) {
	const usual = "bmc"
	var all, bmcs []string
	for _, name := range slices.Sorted(maps.Keys(f.Devices)) {
		if slices.Contains(f.Storage, name) {
			continue
		}
		all = append(all, name)
		if driver := f.Devices[name].Driver; driver == "ipmi" || driver == "redfish" {
			bmcs = append(bmcs, name)
		}
	}
	switch {
	case len(all) == 0 || slices.Contains(all, usual):
		return usual, nil
	case len(bmcs) == 1:
		return bmcs[0], nil
	case len(all) == 1:
		return all[0], nil
	}
	return "", fmt.Errorf("the BMC could be any of the fence devices %s; name one with 'haven host add HOST --set fencing.devices.NAME.address=ADDRESS'", plain.Join(all))
}

// invitedAddress returns the address that the operator gave the host, if any.
func invitedAddress(inv ledger.Invitation) (netip.Addr, bool) {
	for _, v := range inv.Values {
		if addr, err := netip.ParseAddr(v.Value); v.Key == addressKey && err == nil {
			return addr.Unmap(), true
		}
	}
	return netip.Addr{}, false
}

// placeholderAddress returns an unused address of the same kind (loopback, IPv4 or IPv6) as the hosts have. It
// is a placeholder for validating the settings of a new host whose address is not known yet, and is never
// contacted.
func placeholderAddress(cfg *config.Config) (addr netip.Addr) {
	taken := map[netip.Addr]bool{}
	for _, h := range cfg.Hosts {
		taken[h.Address] = true
		addr = h.Address
	}
	switch {
	case addr.IsLoopback():
		addr = netip.MustParseAddr("127.255.0.1")
	case addr.Is4():
		addr = netip.MustParseAddr("192.0.2.1")
	default:
		addr = netip.MustParseAddr("2001:db8::1")
	}
	for taken[addr] {
		addr = addr.Next()
	}
	return addr
}

// addHostRequest returns the change that adds an invited host.
func addHostRequest(inv ledger.Invitation, secret enroll.Secret, addr netip.Addr) (settings.Request, error) {
	q := settings.Request{
		Set: map[string]string{}, Secrets: map[string]config.Secret{}, Origin: members.OriginJoin,
		By: inv.By, Reason: fmt.Sprintf("host %s joined", inv.Host), Admin: true, Force: inv.Untested,
	}
	for _, v := range inv.Values {
		q.Set[config.HostKey(inv.Host, v.Key)] = v.Value
	}
	q.Set[config.HostKey(inv.Host, addressKey)] = addr.String()
	for _, s := range inv.Secrets {
		value, err := config.OpenSecret([][]byte{secret[:]}, s.Name, s.Data)
		if err != nil {
			return q, err
		}
		q.Secrets[s.Name] = value
	}
	return q, nil
}

// leaveOutOfWatchdog extends the change that adds a host, so that its watchdog is off.
func (sv *Server) leaveOutOfWatchdog(ctx context.Context, q *settings.Request, host haven.HostID) error {
	p, err := sv.d.Settings.Prepare(ctx, *q)
	if err != nil {
		return err
	}
	if !p.New.WatchdogIsOptional(host) {
		return api.Refused("the cluster's settings do not let %s be left out of the watchdog; repeat 'haven join'", host)
	}
	q.Set[config.HostKey(host, "fencing.watchdog.device")] = `""`
	if p.New.Hosts[host].Fencing.PoisonPill { // Pills need a watchdog.
		q.Set[config.HostKey(host, "fencing.poison_pill")] = "false"
	}
	return nil
}

// prepare validates the settings with an invited host in them, and changes nothing.
func (sv *Server) prepare(ctx context.Context, inv ledger.Invitation, secret enroll.Secret, addr netip.Addr) (*settings.Proposal, error) {
	q, err := addHostRequest(inv, secret, addr)
	if err != nil {
		return nil, err
	}
	return sv.d.Settings.Prepare(ctx, q)
}

// memberAddress returns a host's address, or the zero address if the host is not a member. It reads the
// settings in the ledger, because the agent's own configuration may lag behind the latest commit.
func (sv *Server) memberAddress(host haven.HostID) (addr netip.Addr) {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Settings != nil {
			addr, _ = netip.ParseAddr(strings.Trim(s.Settings.Values[config.HostKey(host, addressKey)], `"'`))
		}
	})
	return addr
}

func (sv *Server) isMember(host haven.HostID) bool { return sv.memberAddress(host).IsValid() }
