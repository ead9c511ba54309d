package fencing

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestOffBetweenTwoAnswers(t *testing.T) {
	const guid = GUID("4c4c4544004d3510804bb4c04f4b4d32")
	at := func(ms int) time.Time { return time.Unix(1000, 0).Add(time.Duration(ms) * time.Millisecond) }
	for name, tt := range map[string]struct {
		asked   int // when the second probe was sent
		then    func(*Trust)
		trusted bool
	}{
		"the host ran all along":    {1200, func(*Trust) {}, false},
		"the answer was on its way": {1050, func(*Trust) {}, true},
		"a reboot fits in between":  {9000, func(*Trust) {}, true},
		"it reports on again":       {1200, func(d *Trust) { d.Read(Reading{State: haven.PowerOn, GUID: guid}) }, true},
		"the host has rebooted":     {1200, func(d *Trust) { d.Alive("b2", at(2000)) }, true},
		"an operator trusts it":     {1200, func(d *Trust) { d.Clear() }, true},
	} {
		var d Trust
		d.Record(guid)
		d.Alive("b1", at(0))
		d.Answered(at(0), at(100))
		d.Read(Reading{State: haven.PowerOff, GUID: guid, Start: at(1000), Finish: at(1100)})
		d.Answered(at(tt.asked), at(tt.asked+100))
		tt.then(&d)
		if got, why := d.Judge(at(10000), guid); got != tt.trusted {
			t.Errorf("%s: trusted is %t: %s", name, got, why)
		}
	}
}
