package libvirt

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestFixedTSCFrequencyMustFitTheTarget(t *testing.T) {
	f, c := fakeWithCapabilities(t)
	d := running(1)
	d.xml = string(needXML("<clock><timer name='rtc'/><timer name='tsc' frequency='2000000000'/></clock>", ""))
	f.domains = append(f.domains, d)
	live, err := Needs{Client: c}.OfRunning(t.Context(), vmNumber(1))
	needs := slices.DeleteFunc(live.Host, func(n haven.Need) bool { return n.Kind != needTSCFrequency })
	if err != nil || len(needs) != 1 {
		t.Fatalf("the needs are %v: %v", needs, err)
	}
	for counter, want := range map[string]haven.Tri{
		"frequency='2000400000' scaling='no'":  haven.Yes,
		"frequency='2000600000' scaling='no'":  haven.No,
		"frequency='1900000000' scaling='no'":  haven.No,
		"frequency='3000000000' scaling='yes'": haven.Yes,
		"frequency='3000000000'":               haven.Yes,
	} {
		f, target := fakeWithCapabilities(t)
		f.more[procCapabilities] = func([]byte) []byte {
			return putString(nil, strings.Replace(capabilitiesXML, "<host/>", "<host><cpu><counter name='tsc' "+counter+"/></cpu></host>", 1))
		}
		wantCheck(t, Needs{Client: target}.Check(t.Context(), needs, false)[0], want, "")
	}
}
