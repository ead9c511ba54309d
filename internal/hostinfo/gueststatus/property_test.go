package gueststatus

import (
	"encoding/json"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func drawSamples(t *rapid.T, label string, low, high int) time.Duration {
	return time.Duration(rapid.IntRange(low, high).Draw(t, label)) * SampleInterval
}

// interrupt draws something that happens to a VM or its agent, and is no fault of the guest.
func interrupt(t *rapid.T, h *host) {
	length := drawSamples(t, "length", 1, 200)
	switch rapid.IntRange(0, 4).Draw(t, "interruption") {
	case 0:
		h.restartAgent()
	case 1:
		h.now = h.now.Add(length + 2*SampleInterval)
	case 2:
		h.run(length, paused)
	case 3:
		h.run(length, noSample)
	case 4:
		h.run(length, noMaster)
	}
}

func TestQuietGuestNeverRaisesAnAlarm(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHost(t)
		chatter := all(
			every(drawSamples(t, "broadcasts", 1, 100), broadcasts),
			every(drawSamples(t, "ARP", 1, 100), sendsARP),
			every(drawSamples(t, "syslog", 1, 100), syslog),
			every(drawSamples(t, "NTP", 21, 300), pinged),
		)
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				h.move(rapid.SampledFrom([]Move{Migrated, Restarted, ""}).Draw(t, "move"))
			case 1:
				interrupt(t, h)
			}
			h.run(drawSamples(t, "time", 2, 300), chatter)
			h.wantAlarms(0)
			h.wantGap(0)
		}
	})
}

func TestReachableGuestNeverRaisesAnAlarm(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		period := drawSamples(t, "period", 1, 18)
		traffic := all(every(period, pinged), every(drawSamples(t, "syslog", 1, 100), syslog))
		h := busyHost(t, traffic)
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			switch rapid.IntRange(0, 2).Draw(t, "step") {
			case 0:
				h.move(rapid.SampledFrom([]Move{Migrated, Restarted}).Draw(t, "move"))
			case 1:
				interrupt(t, h)
			}
			h.run(period*time.Duration(rapid.IntRange(2, 50).Draw(t, "periods")), traffic)
			h.wantAlarms(0)
			h.wantStatus(Working, "")
			if !h.record.Baseline.InUse() {
				t.Fatalf("the ledger has lost the flow")
			}
		}
	})
}

func TestGuestThatIsCutOffByItsMoveIsAlwaysFound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := busyHost(t, every(drawSamples(t, "period", 1, 18), pinged))
		before := h.record.Baseline
		h.move(rapid.SampledFrom([]Move{Migrated, Restarted}).Draw(t, "move"))
		for range rapid.IntRange(0, 5).Draw(t, "interruptions") {
			h.run(drawSamples(t, "time", 1, 30), sendsARP)
			if h.report.Result == "" {
				h.restartAgent()
			}
			h.run(drawSamples(t, "pause", 0, 200), rapid.SampledFrom([]event{paused, noMaster, migrates}).Draw(t, "cause"))
		}
		h.run(patience(before.Flows[0].Gap)+bootAllowance+2*SampleInterval, sendsARP)
		h.wantStatus(NotWorking, CutOff)
		h.wantResult(ResultCutOff, v4)
		if !h.record.Baseline.Equal(before) {
			t.Fatalf("the baseline has changed from %+v to %+v", before, h.record.Baseline)
		}
	})
}

// Whatever happens, a report is well-formed, no later step changes it, and a final result stays.
func TestReportsKeepTheirPromises(t *testing.T) {
	traffic := []event{all(), pinged, syslog, sendsARP, talks(IPv6, clientVM), talks(IPv4, laptop)}
	conditions := []event{
		all(), all(), all(), resets, hangs, detached, paused, migrates, noMaster, unwatched, noSample, noInterface, networkDown,
		clientAbsent, clientRestartsFor(time.Hour), exempt,
	}
	encode := func(t *rapid.T, r Report) string {
		text, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	rapid.Check(t, func(t *rapid.T) {
		h := newHost(t)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				h.move(rapid.SampledFrom([]Move{Migrated, Restarted, ""}).Draw(t, "move"))
			case 1:
				h.restartAgent()
			}
			before := h.report
			stored := h.record.Outcome.Result
			text := encode(t, before)
			h.run(drawSamples(t, "time", 1, 150), rapid.SampledFrom(traffic).Draw(t, "traffic"), rapid.SampledFrom(conditions).Draw(t, "condition"))
			r := h.report
			switch {
			case encode(t, before) != text:
				t.Fatalf("an earlier report has changed from %s to %+v", text, before)
			case stored.isFinal() && r.Result != stored, stored != "" && r.Result == "":
				t.Fatalf("the result %q has become %q", stored, r.Result)
			case (r.Status.Reason != "") != (r.Status.State == NotWorking), (r.Status.Detail == "") != (r.Status.State == Working):
				t.Fatalf("the status is %+v", r.Status)
			case (r.ResultPath != Path{}) != (r.Result == ResultCutOff), (r.ResultDetail != "") != (r.Result != ""):
				t.Fatalf("the result is %q on %v, because %q", r.Result, r.ResultPath, r.ResultDetail)
			}
		}
	})
}
