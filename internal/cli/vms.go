package cli

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// pathVMNames lists only the names, UUIDs and hosts of the VMs.
const pathVMNames = "/v1/vms?brief=true"

func (a *app) vms() *cobra.Command {
	cmd := &cobra.Command{
		Use: "vms [VM]", Short: "List VMs, their hosts, and why they wait or are unprotected", Args: cobra.MaximumNArgs(1),
		Long: `List the cluster's VMs: where each runs, whether it is protected, and why it
waits, is not protected or could not fail over. Give a name or UUID for one VM.

STATE is waiting while a VM needs a new host, and starting while that host
starts it. --wide adds the UUIDs, and the ledger's phase and epoch.

GUEST says whether a guest works, as far as its host can see. The column is
left out if that is unknown for all. For one VM, --wide says why it is unknown.

Without a master, it shows what this host last knew of the protected VMs.`,
		Example: "  haven vms\n  haven vms --wide\n  haven vms web-1\n  haven vms --host kvm-02",
	}
	to := a.addTargetFlags(cmd)
	verbose := cmd.Flags().BoolP("verbose", "v", false, "for a VM that cannot start, also show its last attempt and what each host lacks")
	host := cmd.Flags().String("host", "", "list only the VMs of this `host`")
	must(cmd.RegisterFlagCompletionFunc("host", a.completeHosts(to)))
	cmd.ValidArgsFunction = completeVMs(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var is func(client.VM) bool
		path := "/v1/vms"
		switch byHost := cmd.Flags().Changed("host"); {
		case byHost && len(args) > 0:
			return usagef("give either a VM or --host")
		case byHost:
			if err := to.requireHost(cmd.Context(), *host); err != nil {
				return err
			}
			path += "?host=" + url.QueryEscape(*host)
		case len(args) > 0:
			path += "?" + url.Values{"name": {args[0]}, "check": {args[0]}}.Encode()
			is = func(v client.VM) bool { return isCalled(v, args[0]) }
		}
		if *verbose {
			return printList(a, cmd, to, path, "VM", is, a.showVMs, a.showVM)
		}
		return printList(a, cmd, to, path, "VM", is, func(all []client.VM) {
			for i := range all {
				all[i] = withoutRepeats(all[i])
			}
			a.showVMs(all)
		}, func(v client.VM) { a.showVM(withoutRepeats(v)) })
	}
	return cmd
}

// requireHost returns an error, with a suggestion, unless the cluster has a host of this name.
func (t *target) requireHost(ctx context.Context, name string) error {
	if _, err := hostArg(name); err != nil {
		return err
	}
	_, found, err := t.fetchHost(ctx, name)
	if err == nil && !found {
		return notFound("host", name, t.names(ctx, "host"))
	}
	return err
}

// withoutRepeats clears the other explanations of a VM that cannot start, because its hold gives the cause and the
// fix.
func withoutRepeats(v client.VM) client.VM {
	if v.Phase != "owned" && slices.Contains([]string{haven.HoldStartFailed, haven.HoldCrashes, haven.HoldNoHost, haven.HoldLocked}, v.Hold.Reason) {
		v.Why, v.FailoverProblems, v.Obstacles, v.Readiness = "", nil, nil, nil
	}
	return v
}

func (a *app) showVMs(vms []client.VM) {
	head := []string{"NAME", "STATE", "HOST", "PROTECTED", "PRIORITY", "MEMORY"}
	if a.wide {
		head = append(head, "PHASE", "EPOCH", "VCPUS", "UUID")
	}
	showsGuests := slices.ContainsFunc(vms, func(v client.VM) bool { return guestCell(v) != "" })
	if showsGuests {
		head = append(head, "GUEST")
	}
	t := newTable(head...)
	shared := sharedWarnings(vms)
	for _, v := range vms {
		if shared[warningKey(v)] != nil {
			v.Readiness = nil
		}
		epoch := ""
		if v.Protected {
			epoch = fmt.Sprint(v.Epoch)
		}
		cells := []string{v.Name, stateOrPhase(v), string(v.Owner), protectedBy(v), string(v.Priority), formatMemory(v.MemoryMiB)}
		if a.wide {
			cells = append(cells, phase(v), epoch, fmt.Sprint(v.VCPUs), string(v.VM))
		}
		if showsGuests {
			cells = append(cells, guestCell(v))
		}
		t.row(cells, a.vmNotes(v)...)
	}
	a.printTable(t)
	for _, key := range slices.Sorted(maps.Keys(shared)) {
		a.printf("\n")
		a.printWrapped("", sharedWarningText(shared[key]))
	}
}

// warningKey is equal for VMs that would not be restarted for the same cause, also on different hosts. It is empty
// for a VM without that warning, and for all VMs of an older master.
func warningKey(v client.VM) string {
	if failoverWarning(v) == "" || v.Readiness.Problem == nil {
		return ""
	}
	return v.Readiness.Problem.Detail
}

// sharedWarnings returns the VMs by their warningKey, for the keys that several have.
func sharedWarnings(vms []client.VM) map[string][]client.VM {
	shared := map[string][]client.VM{}
	for _, v := range vms {
		key := warningKey(v)
		shared[key] = append(shared[key], v)
	}
	maps.DeleteFunc(shared, func(key string, all []client.VM) bool { return key == "" || len(all) == 1 })
	return shared
}

func sharedWarningText(vms []client.VM) string {
	problem := client.ReadinessProblem{Detail: warningKey(vms[0])}
	var names []string
	for _, v := range vms {
		names = append(names, v.Name)
		problem.Hosts = append(problem.Hosts, v.Readiness.Problem.Hosts...)
	}
	slices.Sort(problem.Hosts)
	problem.Hosts = slices.Compact(problem.Hosts)
	return fmt.Sprintf("Failover is not ready for %s: %s", plain.JoinAtMost(names, 5), problem.Text())
}

// failoverWarning says why a VM would not be restarted, unless its own problems say that already.
func failoverWarning(v client.VM) string {
	if r := v.Readiness; r != nil && r.Hang == haven.No && v.Failover != client.FailoverBlocked {
		return r.Text
	}
	return ""
}

// protectedBy returns "yes", "no", "ending", or the cloud manager that Haven would ask to recover the VM.
func protectedBy(v client.VM) string {
	if v.RecoveredBy != "" {
		return "by " + string(v.RecoveredBy)
	}
	if v.Protected && v.NotProtected != "" {
		return "ending"
	}
	return yesNo(v.Protected)
}

// vmState formats a VM's state, with the reason if that is informative.
func vmState(v client.VM) string {
	if v.Starting {
		return "starting"
	}
	if label := faultLabel(v); label != "" && v.State == haven.VMRunning {
		return "running (" + label + ")"
	}
	if v.Reason == "" || (v.Reason != client.ReasonHeartbeat && v.State != haven.VMPaused && v.State != haven.VMShutOff && v.State != haven.VMCrashed) {
		return string(v.State)
	}
	return fmt.Sprintf("%s (%s)", v.State, v.Reason)
}

// stateOrPhase returns a VM's state or, while the master is restarting the VM, how far that has come.
func stateOrPhase(v client.VM) string {
	restarting := v.Phase == "freed" || v.Phase == "ordered"
	if restarting && !v.Stale && !v.Starting {
		return phaseLabel(v.Phase)
	}
	return vmState(v)
}

func phase(v client.VM) string {
	if v.Phase == "ordered" && v.Order != haven.OrderNone {
		return "starting (" + string(v.Order) + ")"
	}
	return phaseLabel(v.Phase)
}

// phaseLabel translates the ledger's name of a VM's phase into the one shown to operators.
func phaseLabel(phase string) string {
	if word, known := map[string]string{"owned": "placed", "freed": "waiting", "ordered": "starting"}[phase]; known {
		return word
	}
	return phase
}

// obstacles lists what ties a VM to its host.
func obstacles(v client.VM) string {
	var all []string
	for _, o := range v.Obstacles {
		all = append(all, strings.TrimPrefix(o.Device+": "+o.Why, ": "))
	}
	return strings.Join(all, "; ")
}

// failoverNote says what other hosts lack, what that means for the VM, and what to do.
func failoverNote(v client.VM, p client.FailoverProblem) string {
	effect := "cannot start on some hosts"
	switch {
	case p.Optional:
		effect = "would start with an empty drive"
	case p.Stuck:
		effect = "cannot fail over, it runs only on its host"
	case v.Failover == client.FailoverUnchecked:
		effect = "not known to fail over"
	}
	var hosts []string
	for _, id := range p.Hosts {
		hosts = append(hosts, string(id))
	}
	note := effect + ": " + p.Problem
	if len(hosts) > 0 {
		note = fmt.Sprintf("%s: on %s, %s", effect, strings.Join(hosts, ", "), p.Problem)
	}
	if p.Fix != "" {
		note += ". Fix: " + p.Fix
	}
	return note
}

// targetsNote says whether a VM could migrate to some hosts, and if not, what to do.
func targetsNote(t client.MigrationTargets) string {
	answer := map[haven.Tri]string{haven.Yes: "to ", haven.No: "not to ", haven.Unknown: "perhaps to "}[t.Possible]
	return strings.TrimSuffix(answer+plain.JoinAtMost(t.Hosts, 8)+": "+t.Detail, ": ")
}

// storageNote describes why a VM cannot use its disks, or returns "".
func storageNote(v client.VM) string {
	if v.StorageProblem == "" {
		return ""
	}
	return fmt.Sprintf("not healthy: on %s, %s. Fix: %s", v.Owner, v.StorageProblem, v.StorageFix)
}

func (a *app) vmNotes(v client.VM) []string {
	notes := []string{v.Why, labelled("held", a.holdText(v.Hold, v.HoldText)), plain.Capital(v.Adapted), labelled("failback", v.Failback), v.FirmwareWarning, v.CrashesText}
	notes = append(notes, storageNote(v), networkNote(v), guestNote(v), labelled("failover", failoverWarning(v)))
	if len(v.FailoverProblems) == 0 {
		notes = append(notes, labelled("only on its host", obstacles(v)))
	}
	for _, p := range v.FailoverProblems {
		notes = append(notes, failoverNote(v, p))
	}
	notes = append(notes, backupNotes(v.Backups)...)
	if m := v.Migration; m != nil && m.WaitsFor != "" {
		notes = append(notes, migrationUnderWay(m))
	}
	notes = append(notes, pendingMoveText(v))
	if v.Incident != "" {
		notes = append(notes, fmt.Sprintf("incident: 'haven explain %s'", v.Incident))
	}
	return notes
}

func (a *app) showVM(v client.VM) {
	text := fmt.Sprintf("%s is %s on %s", v.Name, vmState(v), orDash(string(v.Owner)))
	if v.State == haven.VMUnknown && !v.Starting && (v.Phase == "owned" || v.Stale) {
		text = fmt.Sprintf("%s was last seen on %s, and its state is unknown. For the cause, run: haven status", v.Name, v.Owner)
	}
	a.printWrapped("", text)
	a.printf("\n")
	a.showVMFields(v)
	onlyInLedger := !v.Protected && (v.Reason == client.ReasonHostOff || v.Reason == client.ReasonDefinitionLost)
	if v.Stale || onlyInLedger {
		a.printField("Definition", fmt.Sprintf("haven vm show %s --xml", plain.ShellQuote(v.Name)))
	}
}

func (a *app) showVMFields(v client.VM) {
	a.printField("UUID", string(v.VM))
	if v.Domain != "" {
		a.printField("Domain", v.Domain)
	}
	a.printField("Protected", protectedBy(v))
	if v.Protected {
		a.printField("Wanted", v.Desired)
		if a.wide || v.Phase != "owned" {
			a.printField("Phase", phase(v))
		}
		if a.wide {
			a.printField("Epoch", fmt.Sprint(v.Epoch))
		}
	}
	a.printField("Size", fmt.Sprintf("%s, %s", formatMemory(v.MemoryMiB), plain.Count(v.VCPUs, "vCPU")))
	if v.Why != "" {
		a.printField("Why", v.Why)
	}
	if o := obstacles(v); o != "" {
		a.printField("Stays", "it can run on its host only: "+o)
	}
	if text := a.guestText(v); text != "" {
		a.printField("Guest", text)
	}
	if note := networkNote(v); note != "" {
		a.printField("Network", note)
	}
	if note := storageNote(v); note != "" {
		a.printField("Storage", note)
	}
	if v.Readiness != nil {
		a.printField("Failover", v.Readiness.Text)
	} else if v.Failover != "" {
		a.printField("Failover", string(v.Failover))
	}
	for _, p := range v.FailoverProblems {
		a.printField("Problem", failoverNote(v, p))
	}
	for _, t := range v.MigrationTargets {
		a.printField("Migrates", targetsNote(t))
	}
	if !v.FirmwareSaved.IsZero() {
		a.printField("Firmware", "UEFI and TPM state replicated at "+v.FirmwareSaved.UTC().Format(time.DateTime)+" UTC")
	}
	a.showEarlierFirmware(v)
	a.showBackups(v.Backups)
	if v.Adapted != "" {
		a.printField("Changed", plain.Capital(v.Adapted))
	}
	if v.Hold.Reason != "" {
		a.printField("Held", a.holdText(v.Hold, v.HoldText))
		name := plain.ShellQuote(v.Name)
		if v.Hold.Writer != "" { // The other VM often has the same name.
			name = string(v.VM)
		}
		a.printField("Next step", "haven explain "+name)
	}
	if v.CrashesText != "" {
		a.printField("Crashes", v.CrashesText)
	}
	if v.Failback != "" {
		a.printField("Failback", v.Failback)
	}
	if v.PendingMove != nil {
		a.printField("Migration", pendingMoveText(v))
	} else if m := v.Migration; m != nil && (m.Result != "moved" || m.To == v.Owner) { // Otherwise it has failed over since.
		a.printField("Migration", migrationText(v.Migration))
	}
	if v.Verification != nil {
		a.printField("Verified", v.Verification.Sentence())
	}
	if v.Incident != "" {
		a.printField("Incident", string(v.Incident))
	}
	for _, t := range v.Remediations {
		a.printField("Remedy", fmt.Sprintf("%s: %s on %s for %s, %s %s", t.At.UTC().Format(timestampLayout), t.Do, t.Host, t.For, t.Result, t.Detail))
	}
}
