package ledger

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func declareLease(serial uint64) DeclareLease {
	return DeclareLease{Host: "a", Boot: "a1", Lease: haven.Lease{Serial: serial, Term: 10 * time.Second, Stores: []string{"s1"}}}
}

func endLease(serial uint64) EndLease { return EndLease{Host: "a", Boot: "a1", Serial: serial} }

func nasClient(server string) ReleasedClient { return ReleasedClient{Server: server, Owner: "a"} }

func revokeLease(serial uint64) RevokeLease {
	entry := Entry{At: stamp, Term: haven.Term{Generation: 1, Term: pos.Term}, By: "b", What: "its storage lease has expired"}
	return RevokeLease{ID: "i1", Serial: serial, Clients: []ReleasedClient{nasClient("nas1"), nasClient("nas2")}, Entry: entry}
}

func sessionEnded(server string) NoteIncident {
	return NoteIncident{ID: "i1", ReleasedNFSClient: nasClient(server)}
}

func leaseProof() ProveDead {
	p := proved("i1", "a", "a1")
	p.Proof.Kind = haven.ProofLease
	return p
}

// leased is a cluster in which host a holds lease 1, runs a VM, and has failed.
func leased() []Command {
	commands := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}}
	for _, host := range []haven.HostID{"a", "b", "c"} {
		r := register(host, haven.BootID(host+"1"), haven.StateID("s"+host), 1)
		r.Level = Newest
		commands = append(commands, r)
	}
	return with(commands, RaiseLevel{Level: Newest, At: stamp}, protect(vm1, "a", "a1"), declareLease(1), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed))
}

func newBootOfA() RegisterHost {
	r := register("a", "a2", "sa", 2)
	r.Level = Newest
	return r
}

// leaseHistory takes a host through each outcome of the lease's commands.
func leaseHistory() (all []happened) {
	for i, c := range with(leased(),
		SetLockTests{Host: "a", Tests: LockTests{Boot: "a1", OtherDirs: []string{"/var/lib/libvirt/images"}}},
		declareLease(2), endLease(1), declareLease(1), revokeLease(1), declareLease(2), revokeLease(2), endLease(2),
		sessionEnded("nas1"), leaseProof(), sessionEnded("nas2"), leaseProof(), newBootOfA(),
	) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func TestLeaseCommands(t *testing.T) {
	revoked := with(leased(), revokeLease(1))
	withoutStores, olderTerm, repeated := declareLease(2), revokeLease(1), revokeLease(1)
	withoutStores.Lease.Stores = nil
	olderTerm.Entry.Term.Term--
	repeated.Entry.At = stamp.Add(time.Minute)
	restore := Found{Cluster: "c", Generation: 2, By: "op", At: stamp}
	lease := func(s *State) HostLease { return s.Hosts["a"].Lease }

	for _, tt := range []struct {
		name     string
		before   []Command
		do       Command
		rejected string
		holds    func(*State) bool
	}{
		{name: "a lease needs level 7", before: three(), do: declareLease(1), rejected: "needs ledger level 7"},
		{name: "a host holds one lease at a time", before: leased(), do: declareLease(2), rejected: "still has storage lease 1"},
		{name: "a lease needs a store", before: with(leased(), endLease(1)), do: withoutStores, rejected: "needs 1 to 64 stores"},
		{name: "a late declaration does not revive a lease", before: with(leased(), endLease(1)), do: declareLease(1), rejected: "has ended"},
		{name: "an end overtakes its declaration", before: with(leased(), endLease(2)), do: declareLease(2), rejected: "has ended"},
		{
			name: "a late end leaves the next lease alone", before: with(leased(), endLease(1), declareLease(2)), do: endLease(1),
			holds: func(s *State) bool { return lease(s).Held.Serial == 2 && lease(s).Ended == 1 },
		},
		{
			name: "a revocation counts against the limit, and frees no VM", before: leased(), do: revokeLease(1),
			holds: func(s *State) bool { return lease(s).Revoked() && len(s.Fences) == 1 && s.VMs[vm1].Phase == PhaseOwned },
		},
		{
			name: "a repeated revocation counts once", before: revoked, do: repeated,
			holds: func(s *State) bool { return lease(s).Revocations == 2 && len(s.Fences) == 1 },
		},
		{name: "an ended lease cannot be revoked", before: with(leased(), endLease(1)), do: revokeLease(1), rejected: "does not hold"},
		{name: "a late revocation misses the next lease", before: with(leased(), endLease(1), declareLease(2)), do: revokeLease(1), rejected: "does not hold"},
		{name: "a revoked lease cannot end", before: revoked, do: endLease(1), rejected: "is revoked"},
		{name: "no lease ends after another proof", before: with(leased(), proved("i1", "a", "a1")), do: endLease(1), rejected: "confirmed off"},
		{name: "no revocation while disarmed", before: with(leased(), SetArmed{By: "op", At: stamp}), do: revokeLease(1), rejected: "disarmed"},
		{name: "no revocation in maintenance", before: with(leased(), SetMaintenance{Host: "a", On: true, By: "op"}), do: revokeLease(1), rejected: "maintenance"},
		{name: "no revocation from an earlier term", before: leased(), do: olderTerm, rejected: "revocation of term"},
		{name: "no revocation of a suspected host", before: with(leased(), note("i1", haven.StepSuspected)), do: revokeLease(1), rejected: "is suspected"},
		{name: "no proof without a revocation", before: leased(), do: leaseProof(), rejected: "is not revoked"},
		{name: "no proof while a session remains", before: with(revoked, sessionEnded("nas1")), do: leaseProof(), rejected: "have not ended"},
		{
			name: "the proof frees the VMs", before: with(revoked, sessionEnded("nas1"), sessionEnded("nas2")), do: leaseProof(),
			holds: func(s *State) bool { return s.Hosts["a"].HasProof() && s.VMs[vm1].Phase == PhaseFreed },
		},
		{
			name: "a new boot begins without a lease", before: revoked, do: newBootOfA(),
			holds: func(s *State) bool { return !lease(s).Revoked() && !lease(s).Held.Exists() },
		},
		{name: "a restore drops a lease", before: leased(), do: restore, holds: func(s *State) bool { return !lease(s).Held.Exists() && lease(s).Ended == 0 }},
		{name: "a restore keeps a revocation", before: revoked, do: restore, holds: func(s *State) bool { return lease(s).Revoked() }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tryOne(t, tt.before, tt.do, tt.rejected, func(s *State) string {
				return want(tt.holds(s), "the lease is %+v, with %d power-offs", lease(s), len(s.Fences))
			})
		})
	}
}

// A stale copy on other storage may still run, and only its cut keeps it from writing.
func TestLeaseProofKeepsStaleCopies(t *testing.T) {
	s := build(t, with(leased(), revokeLease(1), sessionEnded("nas1"), sessionEnded("nas2"))...)
	h := s.Hosts["a"]
	h.StaleCopies = []FencedVM{{VM: "other", Epoch: 1}}
	if mustApply(t, s, leaseProof()); len(h.StaleCopies) != 1 || !h.OnlyCutOff() {
		t.Errorf("stale copies %v, only cut off %t", h.StaleCopies, h.OnlyCutOff())
	}
}

func TestHostIsPoweredOnIfItsLeaseOvertookThePowerOff(t *testing.T) {
	proof := []Command{revokeLease(1), sessionEnded("nas1"), sessionEnded("nas2"), leaseProof()}
	for sent, commands := range map[bool][]Command{true: with(with(leased(), beginFence("i1", 1)), proof...), false: with(leased(), proof...)} {
		if s := build(t, commands...); s.PoweredOffByHaven(s.Incidents["i1"]) != sent {
			t.Errorf("power-off sent: %t, but PoweredOffByHaven says the opposite", sent)
		}
	}
}
