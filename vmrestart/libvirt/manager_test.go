package libvirt

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/haven-ha/haven"
)

func TestCloudManagersGuestsAreRecognised(t *testing.T) {
	nova, err := os.ReadFile("testdata/nova.xml") // as Nova 26 defines a server
	if err != nil {
		t.Fatal(err)
	}
	domain := func(name, inner string) string { return fmt.Sprintf("<domain><name>%s</name>%s</domain>", name, inner) }
	metadata := func(inner string) string { return domain("web", "<metadata>"+inner+"</metadata>") }
	product := func(name string) string {
		return domain("web", "<sysinfo type='smbios'><system><entry name='product'>"+name+"</entry></system></sysinfo>")
	}
	for _, tt := range []struct {
		xml                   string
		persistent, transient haven.Manager
	}{
		{string(nova), haven.ManagerNova, haven.ManagerNova},
		{metadata(`<n:instance xmlns:n="http://openstack.org/xmlns/libvirt/nova/1.0"/>`), haven.ManagerNova, haven.ManagerNova},
		{metadata(`<ovirt-vm:vm xmlns:ovirt-vm="http://ovirt.org/vm/1.0"/>`), haven.ManagerOVirt, haven.ManagerOVirt},
		{metadata(`<one:vm xmlns:one="http://opennebula.org/xmlns/libvirt/1.0"/>`), haven.ManagerOpenNebula, haven.ManagerOpenNebula},
		{metadata(`<x xmlns="urn:other"/><kubevirt xmlns="http://kubevirt.io"/>`), haven.ManagerKubeVirt, haven.ManagerKubeVirt},
		{metadata(`<c:instance xmlns:c="http://cloudstack.apache.org/instance"/>`), "", haven.ManagerCloudStack},
		{product("CloudStack KVM Hypervisor"), "", haven.ManagerCloudStack},
		{domain("i-2-10-VM", ""), "", haven.ManagerCloudStack},
		{domain("b-7-VM", ""), "", haven.ManagerCloudStack},
		{domain("r-4-QA", ""), "", haven.ManagerCloudStack},
		{product("OpenStack Nova"), "", ""}, // taken out of its cloud
		{domain("instance-0000000c", "<description>http://kubevirt.io</description>"), "", ""},
		{metadata(`<l:libosinfo xmlns:l="http://libosinfo.org/xmlns/libvirt/domain/1.0"/>`), "", ""},
		{"<domain", "", ""},
	} {
		if p, tr := ManagerOf([]byte(tt.xml), true), ManagerOf([]byte(tt.xml), false); p != tt.persistent || tr != tt.transient {
			t.Errorf("%.120s: %q when persistent, %q when transient", tt.xml, p, tr)
		}
	}
	c := New(Options{Socket: t.TempDir() + "/none"})
	defer c.Close()
	if err := c.Start(t.Context(), "7e884be0-b897-4c2d-a36e-10bf5e6cdca2", nova, StartOptions{}); !errors.Is(err, ErrUnsuitable) {
		t.Errorf("the start of Nova's guest: %v", err)
	}
}
