package doctor

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// This file checks what guests inherit from their host. A VM starts on a host that differs in these things, but its
// guest finds them changed.

// Traits are the properties of a host that a guest can inherit. A zero field is unknown.
type Traits struct {
	// TimeZone has its offsets in January and July, such as "UTC+01:00/+02:00".
	TimeZone string `json:"time_zone,omitempty"`
	// CPULevel is the x86-64 microarchitecture level, from 1 to 3. No operating system requires level 4.
	CPULevel int `json:"cpu_level,omitempty"`
	// Nested is whether KVM lets guests run VMs of their own.
	Nested haven.Tri `json:"nested,omitzero"`
}

// Inheritance says what a protected VM takes from whichever host starts it.
type Inheritance struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// LocalTime is set if its clock begins at the host's local time.
	LocalTime bool `json:"local_time,omitempty"`
	// CPU is set if it gets the features of the host's CPU.
	CPU bool `json:"cpu,omitempty"`
	// SMBIOS is set if it sees the host's manufacturer, model and serial number.
	SMBIOS bool `json:"smbios,omitempty"`
}

func checkInherited(b *reportBuilder, s *Collected) {
	hosts := s.hypervisors()
	for _, f := range hosts {
		// warn reports the VMs of f that inherit something, if it would be worse on some other host.
		warn := func(inherits func(Inheritance) bool, worse func(Traits) bool, what, why, do string) {
			var names []string
			for _, vm := range f.VMs.Inherited {
				if inherits(vm) {
					names = append(names, vm.Name)
				}
			}
			var others []haven.HostID
			for _, other := range hosts {
				if other != f && worse(other.Traits) {
					others = append(others, other.Host)
				}
			}
			if len(names) > 0 && len(others) > 0 {
				found := fmt.Sprintf("on %s, %s would %s", plain.JoinAtMost(others, 4), plain.JoinAtMost(names, 5), what)
				b.warn(f.Host, found, why, do)
			}
		}
		own := f.Traits
		hostCPU := func(vm Inheritance) bool { return vm.CPU }
		warn(func(vm Inheritance) bool { return vm.LocalTime },
			func(t Traits) bool { return own.TimeZone != "" && t.TimeZone != "" && t.TimeZone != own.TimeZone },
			"start in another time zone than "+own.TimeZone,
			"A guest whose clock has offset='localtime' then boots with the wrong time, which breaks Kerberos logins.",
			"Give all hosts one time zone with 'timedatectl set-timezone', or name the zone in the VM's clock element with offset='timezone'.")
		warn(hostCPU, func(t Traits) bool { return t.CPULevel > 0 && t.CPULevel < own.CPULevel },
			fmt.Sprintf("get a CPU below x86-64-v%d", own.CPULevel),
			"A guest that needs that level does not boot there. RHEL 9 needs v2, and RHEL 10 needs v3.",
			"Give the VM a CPU model that all hosts have ('virsh hypervisor-cpu-baseline') and see that it boots, or set its allowed_hosts.")
		warn(hostCPU, func(t Traits) bool { return own.Nested == haven.Yes && t.Nested == haven.No },
			"lose nested virtualisation",
			"A guest that runs VMs of its own, as with Hyper-V or WSL, could not start them there.",
			"Set the option nested of kvm_intel or kvm_amd alike on all hosts.")
		warn(func(vm Inheritance) bool { return vm.SMBIOS }, func(Traits) bool { return true },
			"see another machine's serial number",
			"With smbios mode='host', licences and inventories that are tied to the hardware break after a failover.",
			"Copy the values from 'virsh sysinfo' into the VM's sysinfo element, and set mode='sysinfo'.")
	}
}
