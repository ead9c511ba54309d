package vmneeds

import (
	"context"
	"fmt"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// This file reads what the target's libvirt compares with the source's before it accepts a migration.

// needTSCFrequency is the fixed frequency of a running guest's time stamp counter. Name is in Hz.
const needTSCFrequency haven.NeedKind = "tsc-frequency"

// tscNeeds returns the need of a domain whose definition fixes the frequency of its time stamp counter.
func tscNeeds(domain *domxml.Node) []haven.Need {
	for _, timer := range domain.Child("clock").All("timer") {
		if hz := timer.Attr("frequency"); timer.Attr("name") == "tsc" && hz != "" {
			return []haven.Need{{Kind: needTSCFrequency, Name: hz}}
		}
	}
	return nil
}

// checkTSC refuses what libvirt does: a frequency that is too far from the host's, on a CPU that is known not to scale it.
func (n Needs) checkTSC(ctx context.Context, need haven.Need) haven.NeedCheck {
	const toleratedPerMillion = 250
	want, err := strconv.ParseUint(need.Name, 10, 64)
	if err != nil {
		return unknownNeedFormat(need)
	}
	tsc, err := n.Client.TSC(ctx)
	if err != nil {
		return libvirtUnanswered("the TSC frequency", err)
	}
	have := uint64(tsc.Frequency)
	if tsc.Scaling != "no" || max(want, have)-min(want, have) <= have*toleratedPerMillion/1e6 {
		return needMet()
	}
	return needUnmet(fmt.Sprintf("the guest's TSC runs at %d Hz, but the CPU has %d Hz and cannot scale it", want, have),
		"remove the frequency of the tsc timer and the CPU feature invtsc"+editAndRestartAdvice)
}
