package libvirt

import (
	"reflect"
	"testing"
)

func TestWhatADefinitionLeavesToItsHost(t *testing.T) {
	for elements, want := range map[string]Inherited{
		"": {},
		"<clock offset='utc'/><cpu mode='custom'/><os><smbios mode='sysinfo'/></os>": {},
		"<clock offset='timezone' timezone='Europe/Paris'/>":                         {},
		"<clock offset='localtime'/>":                                                {LocalTime: true},
		"<clock offset='variable' basis='localtime' adjustment='3'/>":                {LocalTime: true},
		"<cpu mode='host-passthrough'/>":                                             {CPU: true},
		"<cpu mode='host-model'/><os><smbios mode='host'/></os>":                     {CPU: true, SMBIOS: true},
	} {
		p, err := Parse([]byte("<domain type='kvm'><name>a</name><uuid>00000000-0000-4000-8000-000000000001</uuid><memory>1024</memory>" + elements + "</domain>"))
		if err != nil || p.Inherited != want {
			t.Errorf("%s: got %+v, %v", elements, p.Inherited, err)
		}
	}
}

func TestOwnNetworksAreReadFromTheirStatus(t *testing.T) {
	const nat = `<forward mode='nat'><nat><port start='1024' end='65535'/></nat></forward><bridge name='virbr0' stp='on' delay='0'/>
		<ip address='192.168.122.1' netmask='255.255.255.0'><dhcp><host mac='52:54:00:00:00:0A' ip='192.168.122.5'/></dhcp></ip>`
	for elements, want := range map[string]OwnNetwork{
		nat: {"n", "virbr0", "nat 192.168.122.1/24", []string{"192.168.122.5 for 52:54:00:00:00:0a"}},
		"<bridge name='virbr1'/><ip family='ipv6' address='fd00::1' prefix='64'/>": {"n", "virbr1", "isolated fd00::1/64", nil},
		"<forward mode='bridge'/><bridge name='br0'/>":                             {},
		"<forward mode='vepa'/>":                                                   {},
		"<bridge":                                                                  {},
	} {
		got, found := ParseOwnNetwork([]byte("<networkstatus><floor sum='0'/><network><name>n</name>" + elements + "</network></networkstatus>"))
		if !reflect.DeepEqual(got, want) || found != (want.Name != "") {
			t.Errorf("%s: got %+v, %t", elements, got, found)
		}
	}
}
