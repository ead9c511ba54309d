package vmneeds

import (
	"context"
	"fmt"
	"strconv"

	"github.com/haven-ha/haven"
)

// This file checks the frequency of the time stamp counter, as libvirt does before a start or a migration.

// needTSCFrequency is the fixed frequency of a guest's time stamp counter. Name is in Hz.
const needTSCFrequency haven.NeedKind = "tsc-frequency"

// tscFrequency lists the frequency of the time stamp counter, if the definition fixes it.
func (l *needList) tscFrequency() {
	if l.def.Clock == nil {
		return
	}
	for _, timer := range l.def.Clock.Timer {
		if timer.Name == "tsc" && timer.Frequency > 0 {
			l.add(needTSCFrequency, strconv.FormatUint(timer.Frequency, 10), "")
		}
	}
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
