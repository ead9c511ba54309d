package libvirt

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// crowdedHost has four CPUs and one NUMA node, and lacks the address 192.0.2.1. Port 5901, the tap device web0 and CID 3
// are taken.
type crowdedHost struct{}

func (crowdedHost) hasAddress(a string) bool      { return a != "192.0.2.1" }
func (crowdedHost) takePort(_ string, p int) bool { return p != 5901 }
func (crowdedHost) takeTap(name string) bool      { return name != "web0" }
func (crowdedHost) takeCID(cid string) bool       { return cid != "3" }
func (crowdedHost) freePort(string) int           { return 40000 }
func (crowdedHost) hasCPUs(set string) bool       { return idSetWithin(set, "0-3\n") }
func (crowdedHost) hasNodes(set string) bool      { return idSetWithin(set, "0\n") }
func (crowdedHost) volumePath(p, v string) string { return "/" + p + "/" + v }

func missingImages() []string { return []string{"/isos/a", "pool/b"} }

type adaptCase struct{ xml, want, note string } // want "": unchanged

func adaptCases() []adaptCase {
	const (
		mark  = "<adapted xmlns='" + adaptedNamespace + "'><empty drive='hdc'/></adapted>"
		empty = "<disk type='file' device='cdrom'><target dev='hdc'/></disk>"
	)
	tcp := func(name, mode, host, port string) string {
		return fmt.Sprintf("<%s type='tcp'><source mode='%s' host='%s' service='%s'/></%[1]s>", name, mode, host, port)
	}
	return []adaptCase{
		{"<disk type='file' device='cdrom'><source file='/isos/a'/><target dev='hdc'/></disk>", "<metadata>" + mark + "</metadata>|" + empty, "empty drive hdc: /isos/a is not"},
		{"<metadata><p/></metadata>|<disk type='volume' device='cdrom'><source pool='isos' volume='a'/><target dev='hdc'/></disk>", "<metadata><p/>" + mark + "</metadata>|" + empty, "/isos/a"},
		{"<metadata/>|<disk type='volume' device='cdrom'><source pool='pool' volume='b'/><target dev='hdc'/></disk>", "<metadata>" + mark + "</metadata>|" + empty, "pool/b"},
		{xml: virtioDisk("vda", "/isos/a", "")},
		{xml: "<graphics type='vnc' port='5902' autoport='no' listen='127.0.0.2'/><graphics type='spice' port='5901' autoport='yes'/>"},
		{"<graphics type='vnc' port='5901' autoport='no' passwd='x'/>", "<graphics type='vnc' port='-1' autoport='yes' passwd='x'/>", "VNC port"},
		{"<graphics type='vnc' autoport='yes' websocket='5901'/>", "<graphics type='vnc' autoport='yes' websocket='-1'/>", "WebSocket"},
		{"<graphics type='spice' tlsPort='5901' autoport='no'/>", "<graphics type='spice' tlsPort='-1' autoport='no'/>", "TLS port"},
		{
			"<graphics type='vnc' listen='192.0.2.1'><listen type='address' address='192.0.2.1'/></graphics>",
			"<graphics type='vnc' listen='127.0.0.1'><listen type='address' address='127.0.0.1'/></graphics>", "192.0.2.1 is not",
		},
		{tcp("serial", "bind", "::1", "5901") + tcp("console", "bind", "::1", "5901"), tcp("serial", "bind", "::1", "40000") + tcp("console", "bind", "::1", "40000"), "port 40000"},
		{tcp("channel", "bind", "192.0.2.1", "77"), tcp("channel", "bind", "127.0.0.1", "77"), "channel device on 127.0.0.1"},
		{"<rng>" + tcp("backend", "bind", "192.0.2.1", "77") + "</rng>", "<rng>" + tcp("backend", "bind", "127.0.0.1", "77") + "</rng>", "rng device on 127.0.0.1"},
		{xml: tcp("serial", "connect", "192.0.2.1", "5901")},
		{"<interface type='bridge'><target dev='web0'/></interface>", "<interface type='bridge'></interface>", "web0"},
		{xml: "<interface type='ethernet'><target dev='web0' managed='no'/></interface>"},
		{"<vsock><cid auto='no' address='3'/></vsock>", "<vsock><cid auto='yes'/></vsock>", "CID 3"},
		{xml: "<vcpu cpuset='0-4,^4'>2</vcpu><numatune><memory nodeset='0'/></numatune>|<vsock><cid auto='no' address='4'/></vsock>"},
		{"<vcpu cpuset='2-4'>2</vcpu>|", "<vcpu>2</vcpu>|", "CPUs 2-4"},
		{"<cputune><shares/><vcpupin cpuset='3'/><emulatorpin cpuset='1,9'/></cputune>|", "<cputune><shares/><vcpupin cpuset='3'/></cputune>|", "CPUs 1,9"},
		{"<numatune><memory nodeset='1'/><memnode nodeset='1'/></numatune>|", "<numatune></numatune>|", "nodes 1"},
		{"<memory><source><nodemask>1</nodemask></source></memory>", "<memory><source></source></memory>", "nodes 1"},
	}
}

func TestAdaptChangesOnlyWhatTheHostLacks(t *testing.T) {
	for _, c := range adaptCases() {
		want, count := domainXML(c.want), 1
		if c.want == "" {
			want, count = domainXML(c.xml), 0
		}
		got, notes, err := adapt(domainXML(c.xml), Adaptation{EmptyDrives: missingImages()}, crowdedHost{})
		if err != nil || got != want || len(notes) != count || !strings.Contains(strings.Join(notes, ""), c.note) {
			t.Errorf("%v, %q\n got %s\nwant %s", err, notes, got, want)
		}
	}
}

// P1: an adapted copy is tried only after a definite failure. If its answer is lost, the outcome is unclear.
func TestAdaptedStartFollowsOnlyADefiniteFailure(t *testing.T) {
	const (
		procCreateXML = 10
		cidTaken      = "failed to set guest cid: Address already in use"
	)
	xml := []byte(strings.Replace(libvirttest.NumberedXML(1), "</domain>", "<devices><vsock><cid auto='no' address='3'/></vsock></devices></domain>", 1))
	for _, tt := range []struct {
		name    string
		arrange func(*libvirttest.Fake, *libvirttest.Domain)
		want    vmrestart.Outcome
		copies  int
	}{
		{"CID taken", func(*libvirttest.Fake, *libvirttest.Domain) {}, vmrestart.Started, 1},
		{"other cause", func(f *libvirttest.Fake, _ *libvirttest.Domain) {
			f.Fail(libvirttest.ProcCreate, lv.ErrInternalError, "no")
		}, vmrestart.Failed, 0},
		{"copy fails too", func(f *libvirttest.Fake, _ *libvirttest.Domain) { f.Fail(procCreateXML, lv.ErrSystemError, cidTaken) }, vmrestart.Failed, 1},
		{"state disagrees", func(_ *libvirttest.Fake, d *libvirttest.Domain) { d.State = int32(lv.DomainPaused) }, vmrestart.Unclear, 0},
		{"answer lost", func(f *libvirttest.Fake, _ *libvirttest.Domain) { f.Hooks[procCreateXML] = f.Cut }, vmrestart.Unclear, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := libvirttest.ShutOff(1)
			f := libvirttest.NewFake(t, d)
			f.Fail(libvirttest.ProcCreate, lv.ErrSystemError, cidTaken)
			f.More = map[uint32]func([]byte) []byte{procCreateXML: func([]byte) []byte { return libvirttest.PutDomain(nil, d) }}
			tt.arrange(f, d)
			h := Hypervisor{Client: newClient(t, f)}
			got, notes, err := h.StartAdapted(t.Context(), libvirttest.VMNumber(1), xml, Adaptation{})
			mayRunAdapted := got != vmrestart.Failed && tt.copies > 0
			if got != tt.want || f.Count(procCreateXML) != tt.copies || (len(notes) == 1) != mayRunAdapted ||
				errors.Is(err, ErrOutcomeUnknown) != (got == vmrestart.Unclear) {
				t.Errorf("%v, %q, %v after %d copies", got, notes, err, f.Count(procCreateXML))
			}
			if len(h.reservedResources) != 0 {
				t.Errorf("still claimed: %v", h.reservedResources)
			}
		})
	}
}

func TestStartKeepsAnEditedDefinition(t *testing.T) {
	ordered := []byte(strings.Replace(libvirttest.NumberedXML(1), "</domain>", "<title>ordered</title></domain>", 1))
	stored := libvirttest.ShutOff(1).XML
	for _, tt := range []struct {
		name, replaces string
		xml            []byte
		want           vmrestart.Outcome
		defines        int
	}{
		{"the known definition is replaced", DefinitionSHA([]byte(stored)), ordered, vmrestart.Started, 1},
		{"any definition may be replaced", "", ordered, vmrestart.Started, 1},
		{"an edited definition is kept", "older", ordered, vmrestart.Failed, 0},
		{"an earlier attempt has stored the ordered one", "older", []byte(stored), vmrestart.Started, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
			h := Hypervisor{Client: newClient(t, f)}
			got, _, err := h.StartAdapted(t.Context(), libvirttest.VMNumber(1), tt.xml, Adaptation{Replaces: tt.replaces})
			if got != tt.want || f.Count(libvirttest.ProcDefine) != tt.defines {
				t.Errorf("%v (%v) after %d definitions, want %v after %d", got, err, f.Count(libvirttest.ProcDefine), tt.want, tt.defines)
			}
		})
	}
}
