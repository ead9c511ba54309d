package join

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx/bmckey"
)

// testProblem describes the result of a device's test, or returns "" if it passed.
func testProblem(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, context.DeadlineExceeded):
		return "it does not answer"
	}
	return fencing.Explain(err)
}

// takenBMC says which other host uses the BMC of a new host through the other protocol, or returns "". The check of
// the settings compares ports too, and so finds only a BMC that two hosts use through the same protocol.
func takenBMC(cfg *config.Config, host haven.HostID) string {
	for _, other := range cfg.HostIDs() {
		if other == host {
			continue
		}
		for _, own := range cfg.Hosts[host].Fencing.Devices {
			for _, theirs := range cfg.Hosts[other].Fencing.Devices {
				if isOneBMC(own, theirs) || isOneBMC(theirs, own) {
					return fmt.Sprintf("%s is the BMC of host %s: the wrong host could be powered off", own.Address, other)
				}
			}
		}
	}
	return ""
}

// isOneBMC reports whether an IPMI device and a Redfish device control the same machine. With another port or a
// named system, one address may serve several machines.
func isOneBMC(byIPMI, byRedfish config.Device) bool {
	const ipmiPort = 623
	usualIPMI := byIPMI.Driver == "ipmi" && byIPMI.Port == ipmiPort
	onlySystem := byRedfish.Driver == "redfish" && byRedfish.Redfish.System == ""
	sameAddress := byIPMI.Address.IsValid() && byIPMI.Address == byRedfish.Address
	return usualIPMI && onlySystem && sameAddress
}

// deviceError refuses an invitation because a fence device failed its test.
type deviceError struct {
	test            power.NewHostTest
	driver, problem string
}

func (e *deviceError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the refusal that the API sends to the operator, with advice that fits the failure.
func (e *deviceError) Unwrap() error {
	switch {
	case fencing.PresentedPin(e.test.Err) != "":
		return api.Refused("%s; no password was sent. Check the BMC's address and the pin", e.problem)
	case e.silent():
		return refuseUnlessForced(e.problem, "check its address and the network path to it")
	}
	return refuseUnlessForced(e.problem, "check its address, user and password")
}

func refuseUnlessForced(problem, advice string) error {
	return api.Refused("%w", client.Forceable(problem, advice).Err("; "+advice+", or use --force"))
}

func (e *deviceError) silent() bool {
	return errors.Is(e.test.Err, fencing.ErrUnreachable) || errors.Is(e.test.Err, context.DeadlineExceeded)
}

// offerRedfish returns the error to report for a failed invitation, which is normally failure itself.
// Redfish may help if the BMC does not answer IPMI, or if the settings are valid only for Redfish, as with
// an https address. It then reads the BMC's TLS public key, and returns an error that offers the key's
// fingerprint (the pin) for the operator to confirm.
func (sv *Server) offerRedfish(ctx context.Context, q client.InviteAct, secret enroll.Secret, failure error) error {
	name, err := bmcDevice(sv.d.Config.Current().Fencing)
	device, tested := errors.AsType[*deviceError](failure)
	silentIPMI := tested && device.test.Name == name && device.driver == "ipmi" && device.silent()
	if err != nil || q.BMCPin != "" || (!silentIPMI && api.ErrorOf(failure).Status != http.StatusBadRequest) {
		return failure
	}
	q.BMCPin = bmckey.Placeholder
	inv, err := newInvitation(sv.d.Config.Current(), q, secret)
	if err != nil {
		return failure
	}
	p, err := sv.prepareInvitation(ctx, inv, secret)
	switch {
	case err != nil && strings.HasPrefix(q.BMC, "https://"): // Only Redfish is meant, so its error is the one that helps.
		return err
	case err != nil:
		return failure
	}
	if end, ok := ctx.Deadline(); ok { // Leave time for the answer.
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-time.Second))
		defer cancel()
	}
	bmc := p.New.Hosts[q.Host].Fencing.Devices[name]
	addr := netip.AddrPortFrom(bmc.Address, uint16(bmc.Port))
	pin, err := bmckey.Probe(ctx, sv.d.Net.DialContext, addr)
	switch {
	case err != nil && tested:
		device.problem += ", and " + err.Error()
		return device
	case err != nil:
		return api.BadRequest(errors.New(err.Error() + "; check the BMC's address. Without a Redfish pin: " + api.ErrorOf(failure).Detail))
	}
	offer := api.ErrorOf(api.Refused("the BMC at %s offers Redfish; if you trust its public key, repeat the invitation with the pin %s", addr, pin))
	offer.BMCKey = &client.BMCKey{Address: addr.String(), Pin: pin}
	return offer
}
