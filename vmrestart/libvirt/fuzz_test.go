package libvirt

import (
	"reflect"
	"strings"
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// FuzzDefinition checks that all readers of a definition agree on the VM's id, on its disks, and on whether it is valid.
func FuzzDefinition(f *testing.F) {
	f.Add(golden(f, "policy-virt-install.xml"))
	f.Add(golden(f, "policy-terraform.xml"))
	f.Add([]byte(`<domain><name>a</name><uuid>00000000-0000-4000-8000-000000000001</uuid><memory unit='EiB'>99</memory><vcpu>0</vcpu><devices><disk><source file=''/></disk><filesystem/><hostdev/></devices></domain>`))
	f.Add([]byte(`<domain><uuid>00000000-0000-4000-8000-000000000001</uuid></domain>`))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := Parse(data)
		if err != nil && !reflect.DeepEqual(p, Parsed{}) {
			t.Fatalf("%+v with error %v", p, err)
		}
		facts, factsErr := Facts(data)
		disks, disksErr := DiskPaths(data)
		if (err == nil) != (factsErr == nil) || (err == nil) != (disksErr == nil) {
			t.Fatalf("%v, %v, %v", err, factsErr, disksErr)
		}
		if !reflect.DeepEqual(disks, p.Needs.Disks) || err == nil && !reflect.DeepEqual(facts.Needs.Disks, disks) {
			t.Fatalf("a start needs %q, by the facts %q", disks, facts.Needs.Disks)
		}
		id, written, err := WrittenBy(data)
		if p.ID != "" && (err != nil || id != p.ID) {
			t.Fatalf("it is %s, and %q writes, %v", p.ID, id, err)
		}
		for _, w := range written {
			if (w.Path == "") == (w.Blind == "") {
				t.Fatalf("want either a path or a reason why it cannot be observed: %+v", w)
			}
		}
	})
}

// FuzzCapabilities checks that capabilities are either parsed or rejected, and that no name is empty or repeated.
func FuzzCapabilities(f *testing.F) {
	f.Add(`<capabilities><guest><arch name='x86_64'><machine canonical='pc-i440fx-7.2'>pc</machine><machine/></arch></guest></capabilities>`)
	f.Add(`<capabilities><guest><arch name='x86_64'><machine/></arch></guest></capabilities>`)
	f.Add(`<domainCapabilities><cpu><mode name='custom' supported='yes'><model usable='yes'>EPYC</model><model usable='no'>x</model><model>EPYC</model></mode></cpu></domainCapabilities>`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, read := range []func(string) ([]string, error){machineTypes, cpuModels} {
			all, err := read(text)
			if all != nil && (err != nil || len(all) == 0) {
				t.Fatalf("%q, %v", all, err)
			}
			seen := map[string]bool{}
			for _, name := range all {
				if name == "" || seen[name] {
					t.Fatalf("%q among %q", name, all)
				}
				seen[name] = true
			}
		}
	})
}

// FuzzSplice: whatever is merged or adapted, the result is well-formed, everything outside
// the edited elements is still there, and without a note nothing has changed.
func FuzzSplice(f *testing.F) {
	for _, c := range liveCases() {
		f.Add(domainXML(c.stored), domainXML(c.live))
	}
	for _, c := range adaptCases() {
		f.Add(domainXML(c.xml), domainXML(""))
	}
	f.Fuzz(func(t *testing.T, stored, live string) {
		before, err := domxml.NewSplicer(stored)
		if err != nil {
			return
		}
		check := func(what, result string) {
			if _, err := domxml.NewSplicer(result); err != nil && !strings.Contains(err.Error(), "too deeply") {
				t.Fatalf("%s: %v\n%s", what, err, result)
			}
			for _, n := range before.Root.Children {
				edited := strings.Contains(" devices memory currentMemory metadata vcpu cputune numatune ", " "+n.Name+" ")
				if !edited && !strings.Contains(result, before.Element(n)) {
					t.Fatalf("%s lost <%s>:\n%s", what, n.Name, result)
				}
			}
		}
		if merged, err := mergeLiveDevices(stored, live); err == nil {
			check("followLive", merged)
		}
		if merged, err := mergeLiveDevices(stored, stored+"\n"); err != nil || merged != stored {
			t.Fatalf("without a difference: %v\n%s", err, merged)
		}
		adapted, notes, err := adapt(stored, Adaptation{EmptyDrives: missingImages()}, crowdedHost{})
		if err != nil || (len(notes) == 0) != (adapted == stored) {
			t.Fatalf("adapt: %v, %q\n%s", err, notes, adapted)
		}
		check("adapt", adapted)
	})
}
