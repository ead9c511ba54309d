package vmneeds

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestFixedTSCFrequencyMustFitTheTarget(t *testing.T) {
	f, c := fakeHost(t)
	d := libvirttest.Running(1)
	d.XML = string(libvirttest.DomainXML("<clock><timer name='rtc'/><timer name='tsc' frequency='2000000000'/></clock>", ""))
	f.Domains = append(f.Domains, d)
	live, err := Needs{Client: c}.OfRunning(t.Context(), libvirttest.VMNumber(1))
	needs := slices.DeleteFunc(live.Host, func(n haven.Need) bool { return n.Kind != needTSCFrequency })
	if err != nil || len(needs) != 1 {
		t.Fatalf("the needs are %v: %v", needs, err)
	}
	if start, err := (Needs{Client: c}).Of(t.Context(), []byte(d.XML)); err != nil || !slices.Contains(start, needs[0]) {
		t.Errorf("a start needs %v: %v", start, err)
	}
	for counter, want := range map[string]haven.Tri{
		"frequency='2000400000' scaling='no'":  haven.Yes,
		"frequency='2000600000' scaling='no'":  haven.No,
		"frequency='1900000000' scaling='no'":  haven.No,
		"frequency='3000000000' scaling='yes'": haven.Yes,
		"frequency='3000000000'":               haven.Yes,
	} {
		f, target := fakeHost(t)
		f.More[libvirttest.ProcCapabilities] = func([]byte) []byte {
			return libvirttest.PutString(nil, strings.Replace(libvirttest.CapabilitiesXML, "<host/>", "<host><cpu><counter name='tsc' "+counter+"/></cpu></host>", 1))
		}
		wantCheck(t, Needs{Client: target}.Check(t.Context(), needs, false)[0], want, "")
	}
}
