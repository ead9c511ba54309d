package ledger

import (
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Cut records a storage cut: Haven has, or may have, revoked a host's access to its storage. Restoring
// that access is called readmitting the host. The record is committed before any command is sent.
// It outlasts boots and incidents, because the storage knows a host by its address or key.
type Cut struct {
	N        int              `json:"n"` // counts the cuts of the host, from 1
	Incident haven.IncidentID `json:"incident,omitempty"`
	Boot     haven.BootID     `json:"boot"` // the boot that was to be cut off
	At       time.Time        `json:"at"`
	Devices  []CutDevice      `json:"devices"`
	// Readmitting is set once access may be restored. From then on the cut proves nothing.
	Readmitting bool `json:"readmitting,omitempty"`
	// Problem is why the host's access has not been restored yet.
	Problem string `json:"problem,omitempty"`
	// MayHideCopies is set if this boot may have been cut off in a part of the history that a
	// restore dropped. The host may then have stale copies that are not on record.
	MayHideCopies bool `json:"may_hide_copies,omitempty"`
}

// CutDevice is a storage fence device used in a cut. It may have cut the host off even if that was not verified.
type CutDevice struct {
	Name     string `json:"name"`
	Verified bool   `json:"verified,omitempty"`
	// EverVerified is set once the device was verified. From then on it may be all that keeps stale copies from writing.
	EverVerified bool `json:"needed,omitempty"`
	// Problem is why the latest attempt verified nothing.
	Problem string `json:"problem,omitempty"`
}

// Device returns the record of one device, or nil.
func (c *Cut) Device(name string) *CutDevice {
	if i := slices.IndexFunc(c.Devices, func(d CutDevice) bool { return d.Name == name }); i >= 0 {
		return &c.Devices[i]
	}
	return nil
}

// Names returns the names of all devices.
func (c *Cut) Names() (names []string) {
	for _, d := range c.Devices {
		names = append(names, d.Name)
	}
	return names
}

// InForce reports whether the cut is of this boot and is not being lifted. The receiver may be nil.
func (c *Cut) InForce(boot haven.BootID) bool { return c != nil && c.Boot == boot && !c.Readmitting }

// verifiedAndInForce reports whether this is cut n, in force, with a verified device.
func (c *Cut) verifiedAndInForce(n int, boot haven.BootID) bool {
	return c.InForce(boot) && c.N == n && slices.ContainsFunc(c.Devices, func(d CutDevice) bool { return d.Verified })
}

// BeginCut records that a failed host is to be cut off, before any command is sent.
type BeginCut struct {
	ID      haven.IncidentID `json:"id"`
	N       int              `json:"n"`
	Devices []string         `json:"devices"`
	Entry   Entry            `json:"entry"`
}

// NoteCut records the result of one device. Without a device it records Cut.Problem.
type NoteCut struct {
	Host     haven.HostID `json:"host"`
	N        int          `json:"n"`
	Device   string       `json:"device,omitempty"`
	Verified bool         `json:"verified,omitempty"`
	Problem  string       `json:"problem,omitempty"`
	Entry    Entry        `json:"entry"`
}

// BeginReadmit records that a host's access is to be restored, before any command is sent.
type BeginReadmit struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	N    int          `json:"n"`
	// Devices is set, with the next N, when an operator readmits a host that has no cut on record.
	Devices []string `json:"devices,omitempty"`
	Entry   Entry    `json:"entry"`
}

// EndCut records that a host has its access back.
type EndCut struct {
	Host haven.HostID `json:"host"`
	N    int          `json:"n"`
	// By is the operator who says so, if the master has not verified it.
	By    string `json:"by,omitempty"`
	Entry Entry  `json:"entry"`
}

func (BeginCut) kind() string     { return "begin-cut" }
func (BeginCut) since() int       { return cutLevel }
func (NoteCut) kind() string      { return "note-cut" }
func (NoteCut) since() int        { return cutLevel }
func (BeginReadmit) kind() string { return "begin-readmit" }
func (BeginReadmit) since() int   { return cutLevel }
func (EndCut) kind() string       { return "end-cut" }
func (EndCut) since() int         { return cutLevel }

// nextCut replaces a host's cut. It keeps the previous cut's devices, which may still block the host.
// unknownPast means that the host may be cut off already, by a cut that is not on record.
func (h *Host) nextCut(incident haven.IncidentID, names []string, at time.Time, unknownPast bool) {
	hides := unknownPast || h.MayHaveForgottenCopies()
	if h.Cut != nil {
		names = slices.Concat(names, h.Cut.Names())
	}
	h.Cuts++
	h.Cut = &Cut{N: h.Cuts, Incident: incident, Boot: h.Boot, At: at, MayHideCopies: hides}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		h.Cut.Devices = append(h.Cut.Devices, CutDevice{Name: name})
	}
}

// MayHaveForgottenCopies reports whether a host is cut off, and a restore of the ledger may have
// dropped the list of its stale copies.
func (h *Host) MayHaveForgottenCopies() bool {
	if h.Cut == nil || h.ConfirmedOff() {
		return false
	}
	return h.Cut.Boot == "" || (h.Cut.Boot == h.Boot && h.Cut.MayHideCopies) // A restore clears the boot.
}

// seenConnected reports whether each device has reported "on" for the host in this generation.
func (h *Host) seenConnected(devices []string) bool {
	return !slices.ContainsFunc(devices, func(name string) bool { return h.Power.Storage[name] == "" })
}

func (c BeginCut) apply(s *State, at Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	if err := s.checkCurrentBoot(in.Host, in.Boot); err != nil {
		return err
	}
	h := s.Hosts[in.Host]
	switch {
	case c.N > 0 && c.N <= h.Cuts:
		return nil
	case c.N != h.Cuts+1 || len(c.Devices) == 0:
		return reject("cut %d of host %s does not follow %d, or has no device", c.N, h.ID, h.Cuts)
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case s.OutOfService(h):
		return reject("host %s is in maintenance by %s", h.ID, h.Maintenance.By)
	case c.Entry.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("cut of term %s in a log entry of term %d.%d", c.Entry.Term, s.Generation, at.Term)
	case in.Step != haven.StepConfirmed && in.Step != haven.StepFencing:
		return reject("incident %s is %s", c.ID, in.Step)
	}
	h.nextCut(in.ID, c.Devices, c.Entry.At, s.Generation > 1 && !h.seenConnected(c.Devices))
	in.Step = haven.StepFencing
	s.countOnce(in, c.Entry.At)
	s.addTimelineEntry(in, c.Entry)
	return nil
}

// countOnce counts an incident against the power-off limit, unless it counts already.
func (s *State) countOnce(in *Incident, at time.Time) {
	if !slices.ContainsFunc(s.Fences, func(f Fence) bool { return f.Incident == in.ID && !f.Provisional }) {
		s.Fences = keepLast(append(s.Fences, Fence{Incident: in.ID, Host: in.Host, At: at}), MaxFences)
	}
}

// cutOf returns the host that has cut n on record.
func (s *State) cutOf(host haven.HostID, n int) (*Host, error) {
	if h := s.Hosts[host]; h != nil && h.Cut != nil && h.Cut.N == n {
		return h, nil
	}
	return nil, reject("host %s has no cut %d", host, n)
}

func (c NoteCut) apply(s *State, _ Position) error {
	h, err := s.cutOf(c.Host, c.N)
	if err != nil {
		return err
	}
	switch d := h.Cut.Device(c.Device); {
	case c.Device == "":
		h.Cut.Problem = c.Problem
	case d == nil || h.Cut.Readmitting:
		return reject("cut %d of host %s has no device %s, or is being lifted", c.N, c.Host, c.Device)
	default:
		d.Verified, d.EverVerified, d.Problem = c.Verified, d.EverVerified || c.Verified, c.Problem
	}
	s.noteHost(h, c.Entry)
	return nil
}

// mayReadmit refuses to restore a host's access while it may have stale copies (P1).
func (h *Host) mayReadmit() error {
	if n := len(h.StaleCopies); n > 0 {
		return rejectReworded(oldStaleCopies, "host %s may still run stale copies of VMs (%d); start havend and libvirtd there, reboot it, or power it off and run 'haven fence confirm %s'", h.ID, n, h.ID)
	}
	return nil
}

func (c BeginReadmit) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil || h.Boot != c.Boot {
		return reject("host %s is not registered with boot %s", c.Host, c.Boot)
	}
	if err := h.mayReadmit(); err != nil {
		return err
	}
	if len(c.Devices) > 0 && c.N == h.Cuts+1 {
		h.nextCut("", c.Devices, c.Entry.At, s.Generation > 1)
	}
	if _, err := s.cutOf(c.Host, c.N); err != nil {
		return err
	}
	h.Cut.Readmitting = true
	s.noteHost(h, c.Entry)
	return nil
}

func (c EndCut) apply(s *State, _ Position) error {
	if h := s.Hosts[c.Host]; h != nil && h.Cut == nil && c.N > 0 && c.N == h.Cuts {
		return nil
	}
	h, err := s.cutOf(c.Host, c.N)
	if err != nil {
		return err
	}
	if err := h.mayReadmit(); err != nil {
		return err
	}
	if !h.Cut.Readmitting && c.By == "" {
		return reject("cut %d of host %s is not being lifted", c.N, c.Host)
	}
	s.noteHost(h, c.Entry)
	h.Cut = nil
	if !h.ConfirmedOff() {
		s.retryWaitingVMs(h.ID)
	}
	return nil
}

// invalidateCut stops a cut from an earlier generation from serving as a proof. It may have been
// lifted after the backup was taken, and VMs may have returned to the host (P1). The trust in a device
// may have been withdrawn too.
func (h *Host) invalidateCut() {
	h.StaleCopies, h.Power.Storage = nil, nil
	if h.Cut != nil {
		h.Cut.Boot = ""
	}
}

func (c BeginCut) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in == nil || s.Hosts[in.Host] == nil || c.N <= s.Hosts[in.Host].Cuts {
		return nil
	}
	return s.incidentEvent(c.ID, "storage-cut", c.Entry.At, "{host} is being cut off from its storage through "+strings.Join(c.Devices, ", "), "")
}

func (c EndCut) events(s *State) []Event {
	h, err := s.cutOf(c.Host, c.N)
	if err != nil {
		return nil
	}
	return singleEvent(Event{Kind: "host-readmitted", At: c.Entry.At, Host: c.Host, Incident: h.Cut.Incident, Text: plain.Detailed(string(c.Host)+"'s storage access is restored", c.Entry.What)})
}
