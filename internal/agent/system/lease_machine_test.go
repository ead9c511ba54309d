package system

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	rootMountLine   = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
	cgroupMountLine = "30 22 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"
	bpfMountLine    = "31 22 0:27 / /sys/fs/bpf rw - bpf bpf rw,mode=700\n"
	localMountLines = rootMountLine + cgroupMountLine + bpfMountLine
)

func nfsMountLine(point, options string) string {
	return "40 22 0:50 / " + point + " rw - nfs4 nas:/vms rw,vers=4.2," + options + ",addr=10.0.0.9\n"
}

func nfsMountStats(layout string) string {
	return "device nas:/vms mounted on /mnt/vms with fstype nfs4 statvers=1.1\n" +
		"\tnfsv4:\tbm0=0xfdffbfff,acl=0x3,sessions,pnfs=" + layout + ",lease_time=90,lease_expired=0\n"
}

// physicalMachine returns the files of a machine that can have a lease, with some of them changed.
func physicalMachine(changes map[string]string) fstest.MapFS {
	files := fstest.MapFS{
		"proc/cpuinfo":         {Data: []byte("flags\t\t: fpu tsc vmx\n")},
		clockSourceFile:        {Data: []byte("tsc\n")},
		"proc/self/mountinfo":  {Data: []byte(localMountLines + nfsMountLine("/mnt/vms", "proto=tcp"))},
		"proc/self/mountstats": {Data: []byte(nfsMountStats("not configured"))},
	}
	for name, text := range changes {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

func TestMachineThatBreaksAnAssumptionGetsNoLease(t *testing.T) {
	const table = "proc/self/mountinfo"
	for name, tt := range map[string]struct{ file, text, refusal string }{
		"x86":                  {clockSourceFile, "tsc\n", ""},
		"Arm":                  {clockSourceFile, "arch_sys_counter\n", ""},
		"slow clock":           {clockSourceFile, "acpi_pm\n", "clock source is acpi_pm"},
		"hypervisor flag":      {"proc/cpuinfo", "flags\t\t: fpu hypervisor\n", "virtual machine"},
		"firmware of a VM":     {"sys/class/dmi/id/sys_vendor", "QEMU\n", "virtual machine"},
		"root on NFS":          {table, localMountLines + nfsMountLine("/", "proto=tcp"), "root file system is on NFS"},
		"data on NFS":          {table, localMountLines + nfsMountLine("/var/lib/haven", "proto=tcp"), "/var/lib/haven is on NFS"},
		"data's parent on NFS": {table, localMountLines + nfsMountLine("/var", "proto=tcp"), "/var/lib/haven is on NFS"},
		"similar name on NFS":  {table, localMountLines + nfsMountLine("/var/lib/hav", "proto=tcp"), ""},
		"pNFS":                 {"proc/self/mountstats", nfsMountStats("LAYOUT_FLEX_FILES"), "/mnt/vms uses pNFS"},
		"no cgroup v2":         {table, rootMountLine + bpfMountLine, "no cgroup v2"},
		"hybrid cgroups":       {table, strings.Replace(localMountLines, "/sys/fs/cgroup", "/sys/fs/cgroup/unified", 1), ""},
		"container":            {"sys/fs/cgroup/cgroup.type", "domain\n", "container"},
		"no BPF file system":   {table, rootMountLine + cgroupMountLine, "no BPF file system at /sys/fs/bpf"},
	} {
		_, err := newLeaseMachine(physicalMachine(map[string]string{tt.file: tt.text}), "/var/lib/haven").check()
		if (err == nil) != (tt.refusal == "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
			t.Errorf("%s: got %v, want %q", name, err, tt.refusal)
		}
	}
}

func TestMachineIsCheckedAgainWhileItRuns(t *testing.T) {
	for refusal, changes := range map[string]map[string]string{
		"hpet": {clockSourceFile: "hpet\n"},
		"pNFS": {
			"proc/self/mountinfo":  localMountLines + nfsMountLine("/mnt/vms", "proto=tcp") + nfsMountLine("/mnt/more", "proto=tcp"),
			"proc/self/mountstats": nfsMountStats("not configured") + nfsMountStats("LAYOUT_SCSI"),
		},
	} {
		m := newLeaseMachine(physicalMachine(nil), "/var/lib/haven")
		if _, err := m.check(); err != nil {
			t.Fatal(err)
		}
		m.root = physicalMachine(changes)
		for range 2 {
			if _, err := m.check(); err == nil || !strings.Contains(err.Error(), refusal) {
				t.Errorf("got %v, want %q", err, refusal)
			}
		}
	}
}

func TestPortsComeFromMountsAndFromTheKernelsServers(t *testing.T) {
	ports, err := newLeaseMachine(physicalMachine(map[string]string{
		"proc/self/mountinfo": localMountLines + nfsMountLine("/a", "port=12049,mountport=635") + nfsMountLine("/b", "port=0") +
			"41 22 0:51 / /c rw - cifs //nas/c rw,port=445\n",
		"proc/fs/nfsfs/servers": "NV SERVER   PORT USE HOSTNAME\nv4 0a000009 2f11   1 nas\nv4 fd00:0000:0000:0000:0000:0000:0000:0009  bb8   1 old\n",
	}), "/var/lib/haven").check()
	if want := []uint16{3000, 12049}; err != nil || !slices.Equal(ports, want) {
		t.Errorf("got %v and %v, want %v", ports, err, want)
	}
}
