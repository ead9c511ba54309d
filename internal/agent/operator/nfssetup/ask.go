package nfssetup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// hostsAtOnce is how many hosts are asked concurrently. Each may log in to the NFS server, whose sshd by
	// default begins to drop connections at ten unfinished logins.
	hostsAtOnce = 8
	sshTimeout  = 10 * time.Second
	// maxProblems bounds the different problems that one error lists.
	maxProblems = 3
)

// eachHost calls ask for each host. Its error names hosts with the same problem together.
func eachHost(hosts []haven.HostID, ask func(i int, id haven.HostID) error) error {
	errs := make([]error, len(hosts))
	peer.AskAll(hosts, hostsAtOnce, func(i int, id haven.HostID) { errs[i] = ask(i, id) })
	affected := map[string][]haven.HostID{}
	for i, err := range errs {
		if err != nil {
			affected[err.Error()] = append(affected[err.Error()], hosts[i])
		}
	}
	var problems []string
	for _, text := range slices.Sorted(maps.Keys(affected)) {
		problems = append(problems, plain.JoinAtMost(affected[text], maxNamed)+": "+text)
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems[:min(len(problems), maxProblems)], ". "))
}

// callError says what to do about a failed call to a host.
func callError(err error) error {
	switch answer, answered := errors.AsType[*client.Error](err); {
	case err == nil:
		return nil
	case !answered:
		return errors.New("the agent does not answer; start it, and try again")
	default:
		return errors.New(cmp.Or(answer.Detail, answer.Title))
	}
}

// survey asks hosts for their NFS mounts. A witness's mounts are ignored; it is asked only to verify that
// its agent runs.
func (su *Setup) survey(ctx context.Context, cfg *config.Config, hosts []haven.HostID) (survey, error) {
	disks := map[haven.HostID][]string{}
	su.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			disks[vm.Owner] = append(disks[vm.Owner], vm.Facts.Needs.Disks...)
		}
	})
	answers := make([]peer.NFSMounts, len(hosts))
	err := eachHost(hosts, func(i int, id haven.HostID) (err error) {
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		defer cancel()
		answers[i], err = su.d.Peers.NFSMounts.Call(ctx, id, peer.NFSMountsRequest{Disks: disks[id]})
		return callError(err)
	})
	found := survey{}
	for i, id := range hosts {
		if cfg.Hosts[id].Role != haven.RoleWitness {
			found[id] = answers[i]
		}
	}
	return found, err
}

// inspect has host id connect to the NFS server over SSH, and returns what it found.
func (su *Setup) inspect(ctx context.Context, id haven.HostID, q peer.NFSInspectRequest) (peer.NFSInspection, error) {
	ctx, cancel := context.WithTimeout(ctx, sshTimeout+time.Second)
	defer cancel()
	found, err := su.d.Peers.NFSInspect.Call(ctx, id, q)
	switch {
	case found.KeyRefused:
		return found, fmt.Errorf("%s; on the server, run the command that 'haven nfs setup' prints, or read the log of sshd", found.Problem)
	case found.Problem != "":
		return found, errors.New(found.Problem)
	}
	return found, callError(err)
}

// inspectRequest returns a request that asks the NFS server about all addresses that fencing host id would
// block.
func (p *plan) inspectRequest(id haven.HostID, hostKey string) peer.NFSInspectRequest {
	return peer.NFSInspectRequest{Server: p.server, HostKey: hostKey, Addresses: append(p.storageAddresses(id), p.cfg.Hosts[id].Address)}
}

// verify has each host of a plan log in to the NFS server, and checks the server's view of that host with
// checkView.
func (su *Setup) verify(ctx context.Context, p *plan, hostKey string) error {
	return eachHost(p.hosts, func(_ int, id haven.HostID) error {
		found, err := su.inspect(ctx, id, p.inspectRequest(id, hostKey))
		if err != nil {
			return err
		}
		return p.checkView(id, found.View)
	})
}

// verifyWitnesses has each witness log in to the NFS server, as it would have to as the master. The
// timeout is short, because many witnesses have no route to the storage network.
func (su *Setup) verifyWitnesses(ctx context.Context, p *plan, hostKey string) error {
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	witnesses := slices.DeleteFunc(p.cfg.HostIDs(), func(id haven.HostID) bool { return slices.Contains(p.hosts, id) })
	return eachHost(witnesses, func(_ int, id haven.HostID) error {
		_, err := su.inspect(ctx, id, p.inspectRequest(p.hosts[0], hostKey))
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("no answer from %s; check the route and the firewall", p.server)
		}
		return err
	})
}
