package cli

import (
	"cmp"

	"github.com/haven-ha/haven/internal/client"
)

// showPolicyChanges prints the fields of a VM's policy whose value or source has changed, and the policy's problems.
func (a *app) showPolicyChanges(before, after client.VMDetail) {
	t, changed := newTable("FIELD", "VALUE", "FROM", "BEFORE"), false
	was := policyRows(before)
	for i, row := range policyRows(after) {
		if row != was[i] {
			t.row([]string{row.field, row.value, row.source, was[i].value})
			changed = true
		}
	}
	if changed {
		a.printTable(t)
	} else {
		a.printf("No field has changed.\n")
	}
	a.showPolicyProblems(after)
}

// policyRow is a field of a VM's effective policy.
type policyRow struct{ field, value, source string }

func policyRows(v client.VMDetail) (rows []policyRow) {
	configured := policyFields(v.Configured)
	for i, f := range policyFields(v.Policy.Policy) {
		rows = append(rows, policyRow{f[0], orDash(cmp.Or(f[1], configured[i][1])), string(v.Policy.From[f[0]])})
	}
	return rows
}

func (a *app) showPolicyProblems(v client.VMDetail) {
	for _, p := range v.Problems {
		a.printHanging("! ", p)
	}
	if !v.Protected && v.Name != "" {
		a.printWrapped("", "The policy in its libvirt definition is read once the VM is protected.")
	}
}

// showChangedVM prints the result of a change of a VM's policy or, if protection is set, of its protection.
func (a *app) showChangedVM(before, after client.VMDetail, protection bool) {
	if protection {
		a.showVM(after.VM)
		a.showPolicyProblems(after)
		return
	}
	a.printWrapped("", "The policy of "+cmp.Or(after.Name, string(after.VM.VM))+":")
	a.printf("\n")
	a.showPolicyChanges(before, after)
	if after.Readiness != nil {
		a.printf("\n")
		a.printWrapped("", "Failover: "+after.Readiness.Text)
	}
}
