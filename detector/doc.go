// Package detector turns evidence about hosts into verdicts. A [Machine] evaluates all hosts in
// each [Machine.Step], and has no clock, goroutine or I/O. The master acts on the verdicts. Every
// voter runs a Machine too, so that a new master starts with its own observations.
//
// Two verdicts lead to a failover. A host is failed if every path to it is down, and may then be
// powered off. It is dead if there is a proof that it is off, and its VMs may then restart.
//
// The sentences in the output are for display. Nothing may parse them, and replays ignore them.
//
// # When a host is powered off
//
// [HostResult.MayFence] is true only if all of this holds in the current Step:
//
//   - This agent is the master, and passes its self-check.
//   - The host is a registered hypervisor, is not in maintenance, and has not announced a stop.
//   - Its network path, storage heartbeat and helper are down, and its disks are not active.
//     Without a store, the disks must be idle unless FenceWithoutStore is set.
//   - All paths have been silent for Silence. That time starts at the last sign of life, when the
//     self-check began to pass, or when a store came back, whichever is latest.
//   - Rounds consecutive probe rounds found no sign of life.
//   - With WaitForGossip, gossip no longer lists the host as alive.
//   - No hold applies, such as the start-up grace period or the mass-failure limit.
//
// The verdict failed is latched: it outlasts Steps that would give suspect or unknown only for lack
// of evidence. It ends with a sign of life, a proof, an announced stop, a new boot, the end of the
// suspicion or a failed self-check. The permission to fence is never latched.
//
// A round lasts between Round and twice that. It counts at the first Step in that time at which,
// since its start, the agent and helper probes of every neighbour asked have failed (at least one
// of each), both heartbeats are unchanged on stores that have worked for StaleAfter, and no disk is
// active. Otherwise the count restarts. So it does, at once, on a sign of life or a failed
// self-check. A Step completes at most one round, because unobserved time proves nothing.
//
// # When a BMC proves that a host is off
//
// The verdict dead needs no rounds, but all of this:
//
//   - One trusted device gave OffReadings "off" readings in separate requests, OffGap apart. All
//     began after the last sign of life and the last "on", and none is older than OffFresh.
//     A reading with another host's GUID is not trusted.
//   - This agent passes its self-check, and the host is registered and silent on the network.
//   - After the first "off", the agent probes of every neighbour asked have failed.
//   - On every usable store, both heartbeats are older than OffHeartbeatAge intervals, and were read
//     again near the end of that time. Each counts from the latest time at which it can have been written.
//
// If stores are configured and none works, no heartbeat can reveal that the BMC belongs to another
// host, so its GUID must match instead. A storage outage blocks only power commands, not this proof.
//
// Activity of the same boot more than OffHeartbeatAge intervals after those readings is a contradiction.
// It sets a hold and [HostResult.Distrust], and the other paths decide the verdict.
//
// Each heartbeat has an earliest and a latest time. One that was read late ([Heartbeat.Late]) may be the
// last one of a host that died in the meantime. One that a stalled read returned ([Heartbeat.Took]) may
// have been written only just now. So whether a host wrote after some instant is yes, no or unknown.
// A proof needs no, and only yes contradicts a BMC or a proof in the ledger. After a proof, unknown
// makes restarts wait ([HostResult.MayOutlive]) until the heartbeat advances again or is stale.
//
// # Paths
//
// Each path is up (Yes), down (No) or Unknown. Yes is accepted from any observer. No is accepted
// only from a reliable one: it reaches a majority of the configured hosts, its loop runs on time,
// and its self-check is no older than StaleAfter. Unknown never counts as down, off or idle (P5).
//
//	network    up: a report within SuspectAfter, an answered agent probe within ProbeFresh,
//	           a change to alive in gossip, or still alive in gossip after GossipLag.
//	           down: none of these for Silence, and the latest probe of every neighbour
//	           asked has failed, including at least one besides this agent (but see [Self.Pair]).
//	heartbeat  up: any reader sees its sequence number advance on any store.
//	           down (stale): unchanged for more than StaleAfter on every usable store.
//	           There must be one, and each must have been usable for StaleAfter.
//	helper     up: its heartbeat advances, or it or the kernel answered a probe within half
//	           of Silence.
//	           down: silent for Silence, probes failed as above, and its heartbeat is stale
//	           or was never written.
//	disks      active: any observer saw a disk change within Silence. After the verdict
//	           unreachable they count as active until they are idle: guests write in bursts.
//	           idle: a reliable observer saw all of them idle, and none saw a change.
//
// A store is usable if a reliable observer reads its own heartbeat back, sees another host's
// advance, and is not hung on it. The reader's own heartbeat is enough if no third host should
// write: with two hosts and a witness, or if all others are dead, stopped or in maintenance.
// The suspect's own readings do not count.
//
// # Verdicts
//
// The first matching row applies.
//
//	this agent fails its self-check         unknown, hold observer
//	the ledger has a proof for its boot     dead, until a newer boot registers
//	it announced a shutdown                 shutdown
//	its BMC proves that it is off           dead
//	its agent announced a stop              stopped
//	network up, heartbeat up or unknown     healthy
//	network up, heartbeat stale             storage-lost
//	not yet suspected                       as before, or unknown
//	network silent, but not yet down        suspect
//	network down, and the heartbeat
//	  changed at an unknown time            unknown, or still unreachable; for all other
//	                                        rules, this heartbeat is up
//	  is up and reports isolation           isolated
//	  is up                                 partitioned
//	  is unknown                            unknown, perhaps hold storage-outage
//	network down, heartbeat stale, and
//	  helper up                             agent-down
//	  disks active                          unreachable
//	  helper unknown                        unknown; suspect if it was up within Silence
//	  helper down, no store configured      unknown, hold needs-operator, unless the disks
//	                                        are idle or FenceWithoutStore is set
//	  helper down, not for long enough      suspect
//	  helper down                           failed
//
// Stopping an agent never starts a recovery, but its host can still fail. A stopped host becomes
// dead only by a BMC proof that includes a failed probe of the helper. A host that shuts down keeps
// the verdict shutdown, and [HostResult.PowerOff] shows when no restart needs to wait for its report.
// An announcement ends when the agent rejoins gossip or is heard more than SuspectAfter later, or
// when the host has rebooted without it. A shutdown also ends with [Host.ShutdownOverdue].
//
// # Holds
//
//	start-up-grace  For StartupGrace after the start of the cluster, or until Self.Running.
//	                No host is failed, but a BMC can still prove one off.
//	observer        This agent fails its self-check, and evaluates no host. Afterwards every
//	                host gets the full Silence again.
//	storage-outage  No store works for any reader, and at least two readers report that (one,
//	                if this agent has no store). Heartbeats are unknown.
//	mass-failure    Too many hosts are in trouble: suspect, isolated, partitioned, unreachable,
//	                failed, dead (however long ago), or unknown while suspected. Witnesses and
//	                hosts in maintenance do not count. It blocks power commands, never proofs.
//	                It begins at once, and ends after MassFailureCalm within the limit with a
//	                passing self-check, so that flapping hosts leave no gap.
//	after-outage    A failed host is [Host.Awaited]. It blocks power commands, never proofs.
//	contradiction   A host is active although its BMC or the ledger has it off.
//
// A hold becomes an alarm after HoldAlarm (see [Hold.Alarm]), and [Output.Ended] reports why it
// ended. A host that drops out FlapCount times within FlapWindow is in quarantine until it has been
// continuously healthy for FlapCalm. It should get no VMs; the quarantine blocks nothing else.
// A loss of storage is a dropout when it ends, unless it was part of a storage outage, or began within
// twice StaleAfter of the host's return to the network.
//
// # Profiles
//
//	                         fast     normal   calm
//	SuspectAfter             0.6 s    1 s      3 s
//	Silence                  2.5 s    8 s      20 s
//	Rounds × Round           3×0.5 s  3×1 s    5×2 s
//	HeartbeatInterval             0.5 s    1 s      2 s
//	StaleAfter               2 s      4 s      10 s
//	ProbeFresh               1 s      2 s      4 s
//	PowerEvery               1 s      2 s      5 s
//	OffReadings × OffGap     2×0.3 s  2×0.3 s  2×1 s
//	OffHeartbeatAge               1.25 intervals in all
//	OffFresh                 10 s     10 s     20 s
//	GossipLag                15 s     15 s     30 s
//	WaitForGossip            no       yes      yes
//	StartupGrace             1 min    2 min    5 min
//	MassFailureCalm          10 s     10 s     30 s
//	FlapCount in FlapWindow  3 in 10 min, FlapCalm 10 min in all
//	HoldAlarm                1 min in all
//
// Hypervisors that may be in trouble at once, with MassFailureShare 0.5 (at least one):
//
//	hypervisors  2  3  5  16  50
//	allowed      1  1  2  8   25
package detector
