package messages

import (
	"cmp"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
)

// How long a change of the status must last before it is reported.
const (
	// settles lets the parts of one event reach the status, such as a power-off and the next reading of the BMC.
	settles = 2 * time.Second
	// incidentLasts is for a problem that the detector has already confirmed, and problemLasts for others.
	incidentLasts = 10 * time.Second
	problemLasts  = 30 * time.Second
	// storageOutageLasts outlasts the pause in which Ceph takes a host back.
	storageOutageLasts = 15 * time.Second
	// riskLasts outlasts a start-up, a change of master and an ordinary failover.
	riskLasts = time.Minute
	// nextFailureLasts is for VMs that go down while people already know of others that are down.
	nextFailureLasts = 15 * time.Second
	otherActionLasts = 20 * time.Second
	otherAdviceLasts = time.Minute
	// reliefLasts is for an entry that no longer needs a person, such as a host that boots. It usually ends meanwhile.
	reliefLasts = 2 * time.Minute
	// forgottenAfter is for planned work, and for anything else that should have ended by itself.
	forgottenAfter = time.Hour
	endLasts       = 10 * time.Second
	// partialEndLasts is for an entry that ends while others go on, and may soon end too.
	partialEndLasts = time.Minute
)

const (
	// gap is the time after a message in which further changes are collected. It does not delay a more severe message.
	gap = 5 * time.Second
	// briefInterruption is how long an entry may need less, without its delay beginning again.
	briefInterruption = 10 * time.Second
	// adviceSettlesWithin is how long advice that keeps changing may put off a message.
	adviceSettlesWithin = 20 * time.Second
	// joinsWithin is how much earlier than due a change is reported, if another one causes a message.
	joinsWithin = 10 * time.Second
	// waitsForOthers is how long the report of a finished failover waits for others that are in progress.
	waitsForOthers = 30 * time.Second
	// consequencesWithin is how long after a failure a new risk is taken for its consequence.
	consequencesWithin = 5 * time.Minute
	// continuesWithin is how long after a message a new entry belongs to the same conversation.
	continuesWithin = 10 * time.Minute
)

// rules says how the entries of a topic are reported.
type rules struct {
	// begins and ends are the kinds of the first and the last message. Without ends, no last message is sent.
	begins, ends string
	// beginsAfter and endsAfter replace the usual delays, unless they are zero.
	beginsAfter, endsAfter time.Duration
	// isRisk is set for the topics of summary.Risks.
	isRisk bool
}

const (
	kindActionRequired = "action-required"
	kindHoldOver       = "hold-over"
	kindNetworkBack    = "host-network-back"
	kindGuestWorks     = "vm-not-working-over"
)

func rulesFor(topic client.Topic) rules {
	risk := func(begins, ends string) rules {
		return rules{begins: begins, ends: ends, beginsAfter: riskLasts, endsAfter: riskLasts, isRisk: true}
	}
	return cmp.Or(map[client.Topic]rules{
		client.TopicHost:        {begins: "incident-opened", ends: "incident-closed"},
		client.TopicImpostor:    {begins: notify.KindImpostor, ends: kindHoldOver, beginsAfter: settles},
		client.TopicOutage:      {begins: notify.KindClusterOutage, ends: notify.KindClusterBack},
		client.TopicPause:       {begins: "brake-holds", ends: kindHoldOver},
		client.TopicMount:       {begins: "brake-holds", ends: kindHoldOver},
		client.TopicDisarmed:    {begins: "disarmed", ends: kindHoldOver},
		client.TopicMaintenance: {begins: notify.KindNotReady, ends: notify.KindReady},
		client.TopicPlanned:     {begins: notify.KindRollPaused, ends: kindHoldOver},
		client.TopicVMStops:     {begins: "vm-ended"}, // Its messages already say that the VM runs again.
		client.TopicVMDisks:     {begins: "vm-disk-errors", ends: "vm-disk-errors-over", endsAfter: 5 * time.Minute},
		client.TopicVMGuest:     {begins: "vm-not-working", ends: kindGuestWorks, endsAfter: 2 * time.Minute},
		client.TopicVMNetwork:   {begins: "vm-network-lost", ends: kindNetworkBack},
		client.TopicHardware:    {begins: notify.KindHardwareFault, ends: notify.KindHardwareFaultOver},
		client.TopicReadiness:   risk(notify.KindNotReady, notify.KindReady),
		client.TopicFenceDevice: risk(notify.KindDeviceBad, notify.KindDeviceGood),
		client.TopicHostNetwork: risk("host-network-lost", kindNetworkBack),
		client.TopicCapacity:    risk(notify.KindCapacityLost, notify.KindCapacityBack),
		client.TopicNoMaster:    {begins: notify.KindNoQuorum, ends: notify.KindQuorum, beginsAfter: incidentLasts},
		client.TopicIsolated:    {begins: notify.KindIsolated, ends: notify.KindRejoined, beginsAfter: incidentLasts},
		client.TopicCutOff:      {begins: notify.KindCutOff, ends: notify.KindRejoined, beginsAfter: incidentLasts},
	}[topic], rules{begins: "vm-held", ends: kindHoldOver})
}

// endKind returns the kind of the message that says that a subject is over, or "" if none is needed.
func endKind(told Record) string {
	inCrashLoop := told.subject.Topic == client.TopicVMStops && told.need == needsAction
	if inCrashLoop {
		return kindGuestWorks
	}
	return rulesFor(told.subject.Topic).ends
}

// firstDelay returns how long an entry that people do not know of must last. othersDown is set if they know of VMs that are down.
func firstDelay(e entry, othersDown bool) time.Duration {
	own := rulesFor(e.Subject.Topic).beginsAfter
	switch {
	case e.need == needsNothing:
		return forgottenAfter
	case own != 0:
		return own
	case e.Subject == client.TopicPause.Of(haven.HoldStorageOutage):
		return storageOutageLasts
	case e.down && e.Of == "incident" && !othersDown:
		return 0
	case e.MayBoot && othersDown:
		return otherAdviceLasts
	case e.MayBoot:
		return incidentLasts
	case e.need == needsAction, e.down && !othersDown:
		return settles
	case e.need == needsPatience:
		return nextFailureLasts
	case e.Of == "incident" && !othersDown:
		return incidentLasts
	case othersDown: // It is probably a part of the same event.
		return otherAdviceLasts
	}
	return problemLasts
}

// changeDelay returns how long an entry must have been in its state, if people were told of another one.
func changeDelay(e entry, told state) time.Duration {
	switch {
	case e.down && !told.down:
		return 0
	case e.MayBoot && e.need >= needsAttention:
		return otherAdviceLasts
	case e.need == needsAction && told.need != needsAction:
		return settles
	case e.need == needsAction:
		return otherActionLasts
	case e.need == needsAttention:
		return otherAdviceLasts
	}
	return reliefLasts
}
