package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// This file records the times of outages, and which notifications were sent about them, so that a new
// master does not repeat those. No recovery decision depends on it.
const (
	maxClusterOutages = 10
	maxSentAlarms     = 256
)

// Due says which notifications about a failure are still to be sent: one reports its beginning, and
// another its end. The value only ever decreases.
type Due uint8

// The values of Due.
const (
	DueNothing Due = iota
	DueEnd
	DueIfWorse // a message about a wider problem has covered it so far
	DueBoth
)

// ClusterOutage is a period in which all hypervisors were down.
type ClusterOutage struct {
	ID haven.IncidentID `json:"id"`
	// From is the last sign of life of any host; zero if that is unknown.
	From time.Time `json:"from,omitzero"`
	// BackAt is when the cluster had a master again, and By is that master.
	BackAt   time.Time    `json:"back_at"`
	By       haven.HostID `json:"by"`
	ClosedAt time.Time    `json:"closed_at,omitzero"`
	// Boots are those that went down, sorted by host.
	Boots []HostBoot `json:"boots"`
	Due   Due        `json:"due,omitempty"`
}

// HostBoot names one boot of a host.
type HostBoot struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
}

// SentAlarm is the last message about a lasting condition. A new master does not repeat it at once.
type SentAlarm struct {
	ID string    `json:"id"`
	At time.Time `json:"at"`
}

// UpdateOutage corrects the times of a VM's outage, or lowers its Due. Noticed identifies the outage.
type UpdateOutage struct {
	VM      haven.VMID `json:"vm"`
	Noticed time.Time  `json:"noticed"`
	// From and Dated replace those of an outage that is not dated yet, unless From is zero.
	From  time.Time `json:"from,omitzero"`
	Dated bool      `json:"dated,omitempty"`
	// LastRan is replaced together with From.
	LastRan time.Time `json:"last_ran,omitzero" level:"8"`
	// NoMaster sets the outage's flag, and never clears it.
	NoMaster bool `json:"no_master,omitempty" level:"8"`
	// Until moves the end of an outage to an earlier time, unless it is zero.
	Until time.Time `json:"until,omitzero"`
	Due   Due       `json:"due"`
}

// RecordClusterOutage adds an outage of the whole cluster, or closes the one with its ID.
type RecordClusterOutage struct {
	Outage ClusterOutage `json:"outage"`
}

// RecordSent records that notifications were sent about an incident, a cluster outage or alarms.
type RecordSent struct {
	Incident haven.IncidentID `json:"incident,omitempty"`
	Due      Due              `json:"due,omitempty"`
	Alarms   []SentAlarm      `json:"alarms,omitempty"`
}

func (UpdateOutage) kind() string        { return "update-outage" }
func (RecordClusterOutage) kind() string { return "record-cluster-outage" }
func (RecordSent) kind() string          { return "record-sent" }
func (UpdateOutage) since() int          { return failuresLevel }
func (RecordClusterOutage) since() int   { return failuresLevel }
func (RecordSent) since() int            { return failuresLevel }

func (c UpdateOutage) apply(s *State, _ Position) error {
	vm := s.RecordOf(c.VM)
	if vm == nil {
		return nil
	}
	vm.Outages = slices.Clone(vm.Outages)
	for i := range vm.Outages {
		o := &vm.Outages[i]
		if o.Boot == "" || !o.Noticed.Equal(c.Noticed) {
			continue
		}
		o.Due = min(o.Due, c.Due)
		o.NoMaster = o.NoMaster || c.NoMaster
		if !o.Dated && !c.From.IsZero() {
			o.LastRan, o.From = c.LastRan, c.From
			o.Dated = c.Dated
		}
		if c.Until.After(o.From) && c.Until.Before(o.Until) {
			o.Until = c.Until
		}
	}
	return nil
}

// ClusterOutage returns the outage of the whole cluster with an ID, or nil.
func (s *State) ClusterOutage(id haven.IncidentID) *ClusterOutage {
	if i := slices.IndexFunc(s.ClusterOutages, func(o ClusterOutage) bool { return o.ID == id }); i >= 0 {
		return &s.ClusterOutages[i]
	}
	return nil
}

func (c RecordClusterOutage) apply(s *State, _ Position) error {
	switch known := s.ClusterOutage(c.Outage.ID); {
	case known != nil:
		if known.ClosedAt.IsZero() {
			known.ClosedAt = c.Outage.ClosedAt
		}
	case c.Outage.ID == "" || len(c.Outage.Boots) == 0 || len(c.Outage.Boots) > MaxHosts:
		return reject("a cluster outage needs an ID and 1 to %d hosts", MaxHosts)
	default:
		s.ClusterOutages = keepLast(append(s.ClusterOutages, c.Outage), maxClusterOutages)
	}
	return nil
}

func (c RecordClusterOutage) events(s *State) []Event {
	o := c.Outage
	switch known := s.ClusterOutage(o.ID); {
	case known == nil:
		return singleEvent(Event{Kind: "cluster-outage", At: o.BackAt, Incident: o.ID, Text: "The cluster was down, and is starting again"})
	case known.ClosedAt.IsZero() && !o.ClosedAt.IsZero():
		return singleEvent(Event{Kind: "cluster-outage-over", At: o.ClosedAt, Incident: o.ID, Text: "The cluster has recovered from its outage"})
	}
	return nil
}

func (c RecordSent) apply(s *State, _ Position) error {
	if in := s.Incidents[c.Incident]; in != nil {
		in.Due = min(in.Due, c.Due)
	} else if o := s.ClusterOutage(c.Incident); o != nil {
		o.Due = min(o.Due, c.Due)
	}
	for _, a := range c.Alarms {
		if a.At.After(s.AlarmSentAt(a.ID)) {
			others := slices.DeleteFunc(slices.Clone(s.SentAlarms), func(o SentAlarm) bool { return o.ID == a.ID })
			s.SentAlarms = keepLast(append(others, a), maxSentAlarms)
		}
	}
	return nil
}

// AlarmSentAt returns when an alarm was last sent, or zero.
func (s *State) AlarmSentAt(id string) time.Time {
	if i := slices.IndexFunc(s.SentAlarms, func(a SentAlarm) bool { return a.ID == id }); i >= 0 {
		return s.SentAlarms[i].At
	}
	return time.Time{}
}

// dueFor returns the messages that a new outage needs.
func dueFor(cause FreedBy) Due {
	switch cause {
	case FreedByShutdown:
		return DueNothing
	case FreedByRemediation: // The VM's hold was the first message.
		return DueEnd
	default:
		return DueBoth
	}
}
