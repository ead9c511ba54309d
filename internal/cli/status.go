package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) status() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the cluster's health, what is wrong and what to do", Args: cobra.NoArgs,
		Long: `Show the cluster's health. Each problem, and each incident that ended in the
last hour, is summarised: what happened, which VMs are affected, and what to do.
This works on any host, also when there is no master.`,
		Example: "  haven status\n  haven status --watch\n  haven status --nagios\n  haven status --check || echo \"exit code $?: 5 is not healthy\"",
	}
	to := a.addTargetFlags(cmd)
	check := cmd.Flags().Bool("check", false, "exit with 5 if unhealthy, or a failed host's VMs would not restart")
	watch := cmd.Flags().Bool("watch", false, "keep updating the status until interrupted")
	verbose := cmd.Flags().BoolP("verbose", "v", false, "list all readiness problems, also during an incident")
	nagios := cmd.Flags().Bool("nagios", false, "print one line; exit with 1 for a risk, 2 for an outage, 3 if unknown")
	cmd.MarkFlagsMutuallyExclusive("check", "watch", "nagios")
	cmd.MarkFlagsMutuallyExclusive("verbose", "nagios")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *nagios && a.json() {
			return usagef("--nagios and --output cannot be used together")
		}
		if *watch {
			return a.watch(cmd.Context(), to, *verbose)
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		path := "/v1/status"
		if *check {
			path += "?fresh=true"
		}
		doc, err := s.get(path)
		if err != nil {
			return err
		}
		st, err := decode[client.Status](doc)
		if err != nil {
			return err
		}
		switch {
		case *nagios:
			a.plugin = pluginResultOf(st)
		case a.json():
			a.printRaw(doc)
		default:
			a.showStatus(st, *verbose || *check)
			if *verbose {
				a.showLastResort(st)
			}
		}
		if *check && !st.Healthy {
			return unhealthyError(st)
		}
		return nil
	}
	return cmd
}

func (a *app) showStatus(st client.Status, verbose bool) {
	a.printWrapped("", st.Sentence)
	a.printf("\n")
	a.showSummaries(st)
	problems, left := problemsToShow(st, verbose)
	urgent := 0
	for urgent < len(problems) && problems[urgent].Level == client.LevelBlocking {
		urgent++
	}
	if urgent > 0 {
		a.showProblems(problems[:urgent])
		a.printf("\n")
	}
	if left > 0 {
		st.Capacity = nil // Like the omitted problems, capacity concerns only a further failure.
	}
	a.showFacts(st, verbose)
	switch {
	case left > 0 && lastResort(st) != "":
		a.printField("Details", "'haven status --verbose' also says what to do if hosts are lost permanently")
	case left > 0 && !st.Stale:
		a.printField("Risks", plain.Count(left, "finding")+" about further failures ('haven status --verbose')")
	}
	if urgent < len(problems) {
		a.printf("\n")
		a.showProblems(problems[urgent:])
	}
	a.showResolved(st)
}

// lastResort returns what the status advises if the missing voters are permanently gone, or "".
func lastResort(st client.Status) string {
	for _, s := range st.Summaries {
		if s.IfVotersLost != "" {
			return s.IfVotersLost
		}
	}
	return ""
}

func (a *app) showLastResort(st client.Status) {
	if text := lastResort(st); text != "" {
		a.printf("\n")
		a.printField("If lost", text)
	}
}

// showFacts prints the table of the status.
func (a *app) showFacts(st client.Status, verbose bool) {
	master := cmp.Or(string(st.Master), "none")
	incidents := "none open"
	if st.Incidents > 0 {
		incidents = fmt.Sprintf("%d open ('haven incidents')", st.Incidents)
	}
	a.printField("Cluster", st.Cluster)
	a.printField("Master", master)
	a.printField("Recovery", recoveryText(st))
	a.showCounts(st)
	if !st.Stale {
		a.printField("Incidents", incidents)
	}
	if c := st.Capacity; c != nil {
		a.printField("Capacity", c.Sentence)
	}
	if st.Rebalance != "" {
		a.printField("Rebalance", st.Rebalance+" For details, run: haven rebalance")
	}
	if p := st.PowerDowns; p.Used > 0 {
		a.printField("Fencing", fmt.Sprintf("%s used, of %d allowed within %s", plain.Count(p.Used, "power-off"), p.Limit, plain.Duration(p.Window.Duration())))
	}
	planned := slices.ContainsFunc(st.Summaries, func(s client.Summary) bool { return s.Of == summary.OfPlanned })
	if st.PlannedWork != "" && !planned && !st.Stale {
		a.printField("Planned", st.PlannedWork)
	}
	if st.Upgrade != "" {
		a.printField("Upgrade", st.Upgrade)
	}
	if st.NoNotifications {
		a.printField("Notify", "no target is set; see docs/guide/monitoring.md")
	}
	for _, p := range st.Policies {
		a.printField("Policy", p)
	}
	for _, h := range holdsInStatus(st) {
		outdated := st.Stale && (len(st.Summaries) > 0 || h.Hold.Reason == haven.HoldObserver)
		if !outdated && (!planned || h.Hold.Reason != haven.HoldMaintenance) {
			a.printField("Held", a.heldItemText(h, len(st.Summaries) > 0))
		}
	}
	for _, text := range timerTexts(st.Timers, verbose) {
		a.printField("Waiting", text)
	}
	for _, c := range st.Certificates {
		a.printField("Expires", c)
	}
	if l := st.Local; l.State != "" && (verbose || st.Stale) {
		part := "a majority"
		if l.Majority != haven.Yes {
			part = "no majority"
		}
		a.printField("Reached", fmt.Sprintf("%d of %d hosts from %s, %s (%s)", l.Reached, l.Hosts, st.Self, part, l.State))
	}
	if w := st.Local.Watchdog; w != nil {
		a.printField("Watchdog", watchdogText(st.Self, *w))
	}
	if l := st.Local.Lease; l != nil && l.InForce {
		a.printField("Lease", ownLeaseText(st.Self, *l))
	}
	a.printField("Agent", fmt.Sprintf("%s, version %s", st.Self, st.Version))
}

// timerTexts returns a sentence for each timer. Unless verbose is set, the retries of several VMs share one.
func timerTexts(timers []client.Timer, verbose bool) (texts []string) {
	isRetry := func(t client.Timer) bool { return t.Kind == client.TimerStartRetry }
	others := slices.DeleteFunc(slices.Clone(timers), isRetry)
	merge := !verbose && len(timers)-len(others) > 1
	if merge {
		timers = others
	}
	for _, t := range timers {
		texts = append(texts, t.Text)
	}
	if merge {
		texts = append(texts, "Haven keeps trying to start the VMs that are down.")
	}
	return texts
}

// problemsToShow returns the readiness problems to print, and how many were omitted because a summary explains
// them. During an incident all are omitted, because their fixes would compete with the incident's next step.
func problemsToShow(st client.Status, verbose bool) (shown []client.ReadinessProblem, left int) {
	if st.Readiness == nil {
		return nil, 0
	}
	incident, away := false, summary.AbsenceIn(st)
	var hosts []haven.HostID
	for _, s := range st.Summaries {
		if s.Severity != client.SeverityOK && s.Of != "readiness" {
			hosts = append(hosts, s.Host)
			incident = incident || s.Severity == client.SeverityCritical || s.Of == "incident"
		}
	}
	for _, p := range st.Readiness.Problems {
		switch {
		case verbose:
		case p.Cause == client.CauseShutdown, p.Cause == client.CauseDisarmed && len(st.Summaries) > 0:
			continue
		case st.Stale && incident && p.Cause == client.CauseNoQuorum, !st.Stale && incident, away.Explains(p),
			(p.Cause == client.CauseUnreliable || p.Cause == client.CauseFenceUntrusted) && len(p.Hosts) == 1 && slices.Contains(hosts, p.Hosts[0]):
			left++
			continue
		}
		shown = append(shown, p)
	}
	return shown, left
}

// showCounts prints how many hosts and VMs are up. Only the master knows that.
func (a *app) showCounts(st client.Status) {
	protected := plain.Count(st.VMs, "protected VM")
	hosts, vms := fmt.Sprintf("%d of %d healthy", st.HostsUp, st.Hosts), fmt.Sprintf("%d of %s known to run", st.VMsUp, protected)
	switch {
	case st.Stale:
		hosts, vms = fmt.Sprintf("%d, health unknown without a master", st.Hosts), fmt.Sprintf("%d protected, state unknown without a master", st.VMs)
		if st.VMs == 0 { // After a restart, the agent has no ledger until there is a master.
			vms = "unknown without a master"
		}
	case st.VMs == 0:
		vms = "none is protected yet"
	case st.VMs == st.VMsUp:
		vms = fmt.Sprintf("%d of %s running", st.VMsUp, protected)
	}
	if n := st.VMsNotWorking; n > 0 {
		vms += "; " + plain.Count(n, "VM") + plain.SingularOrPlural(n, " does not work", " do not work")
	}
	a.printField("Hosts", hosts)
	a.printField("VMs", vms)
}

// disarmedText describes who switched recovery off and why, and any work that must finish first.
func disarmedText(st client.Status) string {
	text := "DISARMED by " + st.DisarmedBy
	if st.DisarmReason != "" {
		text += " (" + st.DisarmReason + ")"
	}
	if st.DisarmPending != "" {
		return text + "; pending: " + st.DisarmPending
	}
	return text + ": nothing is fenced or started ('haven arm')"
}

// holdsInStatus returns the holds in a status. Without a quorum, it may have only the cluster-wide ones.
func holdsInStatus(st client.Status) []client.Held {
	if len(st.Held) > 0 {
		return st.Held
	}
	var all []client.Held
	for _, h := range st.Holds {
		all = append(all, client.Held{Hold: h})
	}
	return all
}

// heldItemText describes what a hold applies to, its reason and its age. If a summary has explained the hold, it is only
// named.
func (a *app) heldItemText(h client.Held, summarised bool) string {
	what := ""
	switch {
	case h.Incident != "":
		what = fmt.Sprintf("incident %s: ", h.Incident)
	case h.Of == "host":
		what = string(h.Host) + ": "
	case h.Count > len(h.VMs):
		what = fmt.Sprintf("%s and %d more (see 'haven vms'): ", strings.Join(h.VMs, ", "), h.Count-len(h.VMs))
	case len(h.VMs) > 0:
		what = strings.Join(h.VMs, ", ") + ": "
	}
	switch reason := h.Hold.Reason; {
	case reason == haven.HoldMaintenance && h.Of == "host": // No summary covers it.
	case summarised && h.Of == "vm":
		return what + a.holdText(h.Hold, plain.VMHoldTitle(reason))
	case summarised && reason != haven.HoldFlapping:
		return what + a.holdText(h.Hold, plain.HoldTitle(reason))
	case summarised || (h.Host == "" && len(h.VMs) == 0):
		return what + a.holdText(h.Hold, h.HoldText)
	}
	vm := ""
	if len(h.VMs) > 0 {
		vm = h.VMs[0]
	}
	return what + a.holdText(h.Hold, h.HoldText) + ". " + plain.HoldAdvice(h.Hold.Reason, h.Host, vm).String()
}

// watchdogText describes the answering host's watchdog.
func watchdogText(host haven.HostID, w client.WatchdogView) string {
	text := fmt.Sprintf("%s on %s", w.State, host)
	if w.Device != "" {
		text = fmt.Sprintf("%s (%s) on %s", w.State, w.Device, host)
	}
	if w.Standby != "" && w.State == "off" && w.Why == "" {
		return text + ", on standby because " + w.Standby
	}
	if w.Declared.Armed() {
		text += fmt.Sprintf(", resets the host within %s of its last heartbeat", plain.Duration(w.Declared.Bound))
	}
	if w.LifeAge > 0 {
		text += fmt.Sprintf(", which was %s ago", plain.Duration(w.LifeAge.Duration()))
	}
	if w.ResetsIn > 0 {
		text += fmt.Sprintf("; RESETS in %s", plain.Duration(w.ResetsIn.Duration()))
	}
	if w.Why != "" {
		text += ": " + w.Why
	}
	return text
}

// ownLeaseText describes the storage lease that is in force on the answering host.
func ownLeaseText(host haven.HostID, l client.LeaseView) string {
	switch {
	case l.Revoked:
		return fmt.Sprintf("REVOKED on %s, which resets itself", host)
	case l.ClosedFor > 0:
		return fmt.Sprintf("EXPIRED on %s %s ago: its VMs on NFS are stalled until a master answers", host, plain.Duration(l.ClosedFor.Duration()))
	}
	return fmt.Sprintf("in force on %s", host)
}
