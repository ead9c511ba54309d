package sim_test

import (
	"regexp"
	"testing"
	"time"
)

func TestDoctorAcceptsLeasesWithoutBMCs(t *testing.T) {
	whenReady(t, onlyLeases, func(d *desk) {
		d.untilOnlyLeased(d.Hosts()...)
		_, report := d.haven("haven doctor --all", false)
		if !regexp.MustCompile(`holds a storage lease`).MatchString(report) || regexp.MustCompile(`fence device|FAIL|would wait`).MatchString(report) {
			d.t.Errorf("the doctor says:\n%s", report)
		}
	})
}

func TestDoctorsAdviceTurnsTheLeaseOn(t *testing.T) {
	whenReady(t, onlyLeases, func(d *desk) {
		d.expect("haven config unset fencing.lease", 0)
		d.untilOnlyLeased()
		d.Sleep(5 * time.Second)
		_, report := d.haven("haven doctor", false)
		d.expect("haven "+regexp.MustCompile(`config set '.*'`).FindString(report), 0, `fencing\.lease`)
		d.untilOnlyLeased(d.Hosts()...)
	})
}
