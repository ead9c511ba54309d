package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) hosts() *cobra.Command {
	cmd := &cobra.Command{
		Use: "hosts [HOST]", Short: "Show each host's state and the reasons for it", Args: cobra.MaximumNArgs(1),
		Long: `Show what Haven concludes about each host (VERDICT) and for how long, and the
state of its network, its storage heartbeat, its helper and its power. With a
name, show all evidence for that host, and the readings of its parts.`,
		Example: "  haven hosts\n  haven hosts kvm-03\n  haven hosts kvm-03 -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.ValidArgsFunction = a.completeHosts(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var is func(client.Host) bool
		path := "/v1/hosts"
		if len(args) > 0 {
			path = pathOneHost(args[0])
			is = func(h client.Host) bool { return string(h.Host) == args[0] }
		}
		names := vmNames(func() []client.VMName {
			vms, _ := fetch[[]client.VMName](cmd.Context(), to, pathVMNames) // Without the list, UUIDs are shown.
			return vms
		})
		return printList(a, cmd, to, path, "host", is, a.showHosts, func(h client.Host) { a.showHost(h, names) })
	}
	return cmd
}

// pathOneHost returns the path of a list that has the named host, if that exists.
func pathOneHost(name string) string { return "/v1/hosts?host=" + url.QueryEscape(name) }

// findHost fetches one host. found is false if it is not configured.
func (s *session) findHost(name string) (_ client.Host, found bool, err error) {
	hosts, err := getAs[[]client.Host](s, pathOneHost(name))
	i := slices.IndexFunc(hosts, func(h client.Host) bool { return string(h.Host) == name })
	if i < 0 {
		return client.Host{}, false, err
	}
	return hosts[i], true, nil
}

// fetchHost is findHost in a new session.
func (t *target) fetchHost(ctx context.Context, name string) (_ client.Host, found bool, err error) {
	s, err := t.dial(ctx)
	if err != nil {
		return client.Host{}, false, err
	}
	defer s.close()
	return s.findHost(name)
}

func (a *app) showHosts(hosts []client.Host) {
	head := []string{"HOST", "VERDICT", "FOR", "NETWORK", "STORAGE", "HELPER", "POWER", "VMS", "FREE"}
	if a.wide {
		head = append(head, "WATCHDOG", "ROLE", "ZONE", "ADDRESS")
	}
	t := newTable(head...)
	for _, h := range hosts {
		vms, free := "", ""
		if h.Role != haven.RoleWitness {
			vms = fmt.Sprint(h.VMs)
			if h.Connected {
				free = formatMemory(h.Load.MemoryFreeMiB)
			}
		}
		cells := []string{
			string(h.Host), string(h.Verdict), formatAge(h.VerdictAge), h.Network.State, h.Storage.State, h.Helper.State, h.Power.State, vms, free,
		}
		if a.wide {
			cells = append(cells, watchdogCell(h.Watchdog), string(h.Role), h.Zone, h.Address)
		}
		t.row(cells, append(a.hostNotes(h), a.deviceNotes(h)...)...)
	}
	a.printTable(t)
}

// watchdogCell formats the state and the timeout of a host's watchdog.
func watchdogCell(w *client.HostWatchdog) string {
	if w == nil {
		return "-"
	}
	return w.State + " " + formatAge(w.Bound)
}

func hostWatchdogText(w client.HostWatchdog) string {
	if w.Stopped {
		return "stopped"
	}
	text := fmt.Sprintf("armed: resets the host %s after its last heartbeat on the network or on %s", formatAge(w.Bound), strings.Join(w.Stores, ", "))
	if w.Why != "" {
		text += "; " + w.Why
	}
	if w.Left > 0 {
		text += fmt.Sprintf(" (at least %s left)", formatAge(w.Left))
	}
	return text
}

// hostLeaseText describes a host's storage lease.
func hostLeaseText(l client.HostLease) string {
	switch {
	case l.Revoked:
		return "revoked: the host may not use NFS again, and resets itself when it returns"
	case l.Left > 0:
		return fmt.Sprintf("expiring: the master revokes it in %s at the earliest", formatAge(l.Left))
	case l.Held:
		return fmt.Sprintf("held: the host stops its NFS traffic %s after it has lost the master and every store", formatAge(l.Term))
	case l.WhyNot != "":
		return "none, because " + l.WhyNot
	}
	return "none at the moment"
}

// explanation returns the reason for a host's verdict in plain words.
func explanation(h client.Host) string {
	return plain.Capital(h.Explanation)
}

// hostNotes returns the notes to print below a host's row. A host without problems usually has none.
func (a *app) hostNotes(h client.Host) []string {
	var notes []string
	if !h.Registered {
		notes = append(notes, "It has not joined the cluster yet")
	}
	if h.Verdict != haven.VerdictHealthy {
		notes = append(notes, explanation(h))
	}
	if h.Removing {
		notes = append(notes, fmt.Sprintf("it is being removed; 'haven host remove %s' shows the progress", h.Host))
	}
	if m := h.Maintenance; m != nil {
		notes = append(notes, a.maintenanceText(*m))
	}
	notes = append(notes, guestNetworkTexts(h, false)...)
	notes = append(notes, cutOffMarkTexts(h)...)
	notes = append(notes, hardwareNotes(h.Hardware)...)
	notes = append(notes, labelled("quarantined", plain.Capital(h.Quarantine)))
	notes = append(notes, labelled("cannot be fenced, "+haven.HoldIdentity, h.WrongDevice))
	notes = append(notes, labelled("held", a.holdText(h.Hold, h.HoldText)), labelled("takes no VMs now", h.Refuses))
	if left := h.CertificateEnds.Sub(a.Now()); !h.CertificateEnds.IsZero() && left < pki.ExpiryWarningPeriod {
		notes = append(notes, "its certificate "+expiryText(h.CertificateEnds, left)+"; renew it with 'haven pki renew'")
	}
	if h.Incident != "" {
		notes = append(notes, fmt.Sprintf("incident: 'haven explain %s'", h.Incident))
	}
	return notes
}

// deviceNotes describes the failed tests of a host's fence devices or, with --wide, the latest test of each
// device.
func (a *app) deviceNotes(h client.Host) []string {
	var notes []string
	for _, d := range h.Devices {
		switch {
		case d.Failed != "":
			notes = append(notes, "fence device "+deviceText(d))
		case a.wide:
			notes = append(notes, "fence device "+deviceText(d)+deviceTrustText(d))
		}
	}
	return notes
}

// deviceText describes the result of a fence device's latest test.
func deviceText(d client.DeviceStatus) string {
	text := d.Device
	switch {
	case d.Failed != "":
		text += " fails, " + deviceFailure(d)
	case d.Tested.IsZero():
		return text + " was not tested yet"
	default:
		_, state := devicePlace(d)
		text += ": " + state
	}
	if !d.Tested.IsZero() {
		text += fmt.Sprintf(" (%s ago, in %s", formatAge(d.Age), precise(d.Took.Duration()))
		if d.Via != "" {
			text += ", through " + string(d.Via)
		}
		text += ")"
	}
	if d.GUID != "" {
		text += ", GUID " + d.GUID
	}
	return text
}

// deviceFailure returns why a fence device failed its test, after the class of the failure if it has one.
func deviceFailure(d client.DeviceStatus) string {
	if d.Failed == "other" {
		return d.Detail
	}
	return d.Failed + ": " + d.Detail
}

// deviceTrustText describes whether a fence device can confirm that its host is off.
func deviceTrustText(d client.DeviceStatus) string {
	text := "; cannot confirm a power-off"
	switch {
	case d.Trusted && d.Failed != "":
		text = "; trusted once it works"
	case d.Trusted:
		text = "; OK"
	}
	if d.Why != "" {
		text += ": " + d.Why
	}
	return text
}

// holdText formats a hold (the reason why recovery waits) with its name and age. text is the agent's description, if
// any.
func (a *app) holdText(h haven.Hold, text string) string {
	if h.Reason == "" {
		return ""
	}
	text = cmp.Or(text, plain.Hold(h, nil))
	if h.Since.IsZero() {
		return fmt.Sprintf("%s (%s)", text, h.Reason)
	}
	return fmt.Sprintf("%s (%s, for %s)", text, h.Reason, shortDuration(a.Now().Sub(h.Since)))
}

func (a *app) showHost(h client.Host, names plain.Names) {
	s := h.Summary
	a.showSummary(s, 0)
	a.printf("\n")
	a.showActionsRequired(otherActions(h.ActionRequired, s))
	a.printField("Verdict", fmt.Sprintf("%s, for %s", h.Verdict, formatAge(h.VerdictAge)))
	a.printField("Because", explanation(h))
	a.printField("Network", pathText(h.Network))
	for _, text := range append(guestNetworkTexts(h, true), cutOffMarkTexts(h)...) {
		a.printField("VM network", text)
	}
	a.printField("Storage", pathText(h.Storage))
	a.printField("Helper", pathText(h.Helper))
	a.printField("Power", pathText(h.Power))
	if h.Watchdog != nil {
		a.printField("Watchdog", hostWatchdogText(*h.Watchdog))
	} else if h.WatchdogStandby != "" {
		a.printField("Watchdog", "on standby, because "+h.WatchdogStandby)
	}
	if h.Lease != nil {
		a.printField("Lease", hostLeaseText(*h.Lease))
	}
	if len(h.Missing) > 0 {
		a.printField("Missing", plain.Capital(strings.Join(h.Missing, "; ")))
	}
	if h.Hold.Reason != "" {
		a.printField("Held", a.holdText(h.Hold, h.HoldText))
	}
	if h.Maintenance != nil {
		a.printField("Operator", a.maintenanceText(*h.Maintenance))
	}
	if h.Quarantine != "" {
		a.printField("Quarantine", plain.Capital(h.Quarantine))
	}
	if h.Left != "" {
		a.printField("Left", string(h.Left))
	}
	if h.Refuses != "" {
		a.printField("No new VMs", plain.Capital(h.Refuses))
	}
	if h.Incident != "" {
		a.printField("Incident", string(h.Incident))
	}
	a.printField("Host", fmt.Sprintf("%s at %s, zone %s", h.Role, h.Address, orDash(h.Zone)))
	a.printField("Boot", orDash(string(h.Boot)))
	if h.UUID != "" {
		a.printField("UUID", h.UUID)
	}
	if !h.CertificateEnds.IsZero() {
		a.printField("Expires", "its certificate "+expiryText(h.CertificateEnds, h.CertificateEnds.Sub(a.Now())))
	}
	if h.WrongDevice != "" {
		a.printField("Not fenced", h.WrongDevice)
	}
	if h.Role != haven.RoleWitness {
		a.showHostLoad(h)
	}
	a.showHardware(h.Hardware)
	if h.Proof != nil {
		a.printf("\nProof\n")
		a.showProof(*h.Proof, names)
	}
	if h.StorageCut != nil && h.Hold.Reason != haven.HoldStorageCut {
		a.printf("\nStorage cut\n")
		a.printWrapped("  ", plain.Hold(*h.StorageCut, nil))
	}
	if len(h.Devices) > 0 {
		a.printf("\nFence devices\n")
		for _, d := range h.Devices {
			place, _ := devicePlace(d)
			a.printWrapped("  ", fmt.Sprintf("%s, %s%s", place, deviceText(d), deviceTrustText(d)))
			if d.Advice != "" {
				a.printWrapped("    ", d.Advice)
			}
		}
	}
	if len(h.Evidence) > 0 {
		a.printf("\nEvidence\n")
		a.showEvidence("  ", h.Evidence, names)
	}
}

// showHostLoad prints the VMs and the memory of a hypervisor.
func (a *app) showHostLoad(h client.Host) {
	a.printField("VMs", fmt.Sprintf("%d protected", h.VMs))
	if !h.Connected {
		return
	}
	a.printField("Memory", fmt.Sprintf("%s free of %s", formatMemory(h.Load.MemoryFreeMiB), formatMemory(h.Load.MemoryMiB)))
	if h.Load.HugePagesMiB > 0 {
		a.printField("Huge pages", fmt.Sprintf("%s free of %s; other VMs cannot use this part of the memory",
			formatMemory(h.Load.HugePagesFreeMiB), formatMemory(h.Load.HugePagesMiB)))
	}
}

// maintenanceText describes who put a host in maintenance, and the state of its VMs.
func (a *app) maintenanceText(m client.Maintenance) string {
	text := fmt.Sprintf("in maintenance by %s, for %s", m.By, shortDuration(a.Now().Sub(m.At)))
	if m.Reason != "" {
		text += ": " + m.Reason
	}
	if m.Keeps {
		text += "; it is off, and its VMs wait for 'haven maintenance off' or 'haven fence confirm'"
	}
	switch {
	case m.Empty && m.WhyNeeded() != "":
		text += "; no VM is on it, but do not reboot it or power it off yet: " + m.WhyNeeded()
	case m.Empty:
		text += "; no VM is on it: it can be rebooted or powered off"
	case m.VMs != "" && len(m.Left) > 0:
		text += fmt.Sprintf("; %s to leave: %s", plain.Count(len(m.Left), "VM"), remainingVMNames(&m))
	case len(m.Awaited) > 0:
		text += "; do not reboot it or power it off yet: " + awaitedGuestsText(&m)
	}
	return text
}

// remainingVMNames lists up to five of the VMs that have yet to leave a host.
func remainingVMNames(m *client.Maintenance) string {
	left := m.Left
	var names []string
	for _, vm := range left[:min(len(left), 5)] {
		line, _ := remainingVMLine(vm, m)
		names = append(names, vm.Name+" ("+line+")")
	}
	if len(left) > len(names) {
		names = append(names, fmt.Sprintf("%d more", len(left)-len(names)))
	}
	return strings.Join(names, ", ")
}

// expiryText describes when a certificate expires.
func expiryText(end time.Time, left time.Duration) string {
	if left <= 0 {
		return "expired on " + end.UTC().Format(time.DateOnly)
	}
	return fmt.Sprintf("expires on %s, in %s", end.UTC().Format(time.DateOnly), shortDuration(left))
}

func pathText(p client.PathView) string {
	s := p.State
	if p.Age > 0 {
		s += ", " + formatAge(p.Age) + " ago"
	}
	if p.Why != "" {
		s += " (" + p.Why + ")"
	}
	return s
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// completeHosts offers the names of the hosts.
func (a *app) completeHosts(to *target) cobra.CompletionFunc {
	return completeFromAPI(to, "/v1/hosts", func(h client.Host) (string, string) { return string(h.Host), string(h.Verdict) })
}

// completeTimeout bounds the request for a shell completion.
const completeTimeout = 2 * time.Second

// completeFromAPI returns a completion function that offers the entries of an API list. The shell blocks meanwhile, so
// the timeout is short, and an error results in no completions.
func completeFromAPI[T any](to *target, path string, word func(T) (word, help string)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		to.timeout = min(to.timeout, completeTimeout)
		s, err := to.dial(cmd.Context())
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer s.close()
		var all []T
		if doc, err := s.get(path); err == nil {
			all, err = decode[[]T](doc)
			if err != nil {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
		}
		var out []cobra.Completion
		for _, v := range all {
			w, help := word(v)
			out = append(out, cobra.CompletionWithDesc(oneLine(w), oneLine(help)))
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}
