//go:build lab

package scenarios

import "fmt"

// vmKind is one row of TestMigrationPredictions. In its texts, {vm} is its name, {source} the address
// of its host, {own} a directory that each host has for itself, and {fuse} a mount of the type ceph-fuse.
type vmKind struct {
	name         string
	top, devices string // more XML
	// Shell commands: on both hosts and on the source before its start, then on the source and on the target.
	both, before, after, target string
	// obstacle is part of the expected answer. It is empty if the VM can migrate.
	obstacle string
	// mayMigrate means that newer versions of libvirt and QEMU do not have the obstacle.
	mayMigrate bool
	// harmful means that libvirt would migrate the VM in spite of the obstacle.
	harmful bool
	// olderCPU gives it an emulator that lacks a CPU feature on the target.
	olderCPU bool
}

func secondDisk(kind, format, source, more string) string {
	return fmt.Sprintf("<disk type='%s'><driver name='qemu' type='%s'/><source %s/><target dev='vdb' bus='virtio'/>%s</disk>", kind, format, source, more)
}

func cdDrive(source string) string {
	return "<disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source " + source + "/><target dev='hdc' bus='ide'/></disk>"
}

func storageKinds() []vmKind {
	const (
		create = "truncate -s 1M "
		pool   = "mkdir -p /srv/{vm}.pool; virsh pool-define-as {vm} dir --target /srv/{vm}.pool; virsh pool-start {vm}"
		eject  = "virsh change-media {vm} hdc --eject"
	)
	volume, local := secondDisk("volume", "raw", "pool='{vm}' volume='new'", ""), secondDisk("file", "raw", "file='{own}/{vm}'", "")
	onFUSE, localISO := secondDisk("file", "raw", "file='{fuse}/{vm}'", ""), cdDrive("file='{own}/{vm}'")
	return []vmKind{
		{name: "plain"},
		{
			name: "cached-overlay", devices: secondDisk("file", "qcow2", "file='/srv/{vm}.top'", ""),
			before: create + "/srv/{vm}.base; qemu-img create -f qcow2 -F raw -b /srv/{vm}.base /srv/{vm}.top",
		},
		{name: "new-volume", devices: volume, both: pool, before: "virsh vol-create-as {vm} new 1M --allocation 0"},
		{name: "inactive-pool", devices: volume, both: pool, before: "virsh vol-create-as {vm} new 1M --allocation 0", target: "virsh pool-destroy {vm}"},
		{name: "missing-pool", devices: volume, before: pool + "; virsh vol-create-as {vm} new 1M --allocation 0", obstacle: "storage pool {vm} is not defined"},
		{name: "local-disk", devices: local, both: create + "{own}/{vm}", obstacle: "is on local storage"},
		{name: "ceph-fuse", devices: onFUSE, before: create + "{fuse}/{vm}", obstacle: "fuse.ceph-fuse, which libvirt does not count as shared"},
		{name: "transient-disk", devices: secondDisk("file", "raw", "file='/srv/{vm}.b'", "<transient/>"), before: create + "/srv/{vm}.b", obstacle: "vdb is transient"},
		{
			name: "vmdk", devices: secondDisk("file", "vmdk", "file='/srv/{vm}.vmdk'", ""),
			before: "qemu-img create -f vmdk /srv/{vm}.vmdk 1M", obstacle: "vmdk format",
		},
		{name: "snapshot", after: "virsh snapshot-create-as {vm} one --disk-only"},
		{name: "snapshot-on-fuse", devices: onFUSE, before: create + "{fuse}/{vm}", after: "virsh snapshot-create-as {vm} one --disk-only", obstacle: "fuse.ceph-fuse"},
		{name: "shared-iso", devices: cdDrive("file='/srv/{vm}.iso'"), before: create + "/srv/{vm}.iso"},
		{name: "copied-iso", devices: localISO, both: create + "{own}/{vm}"},
		{name: "optional-iso", devices: cdDrive("file='{own}/{vm}' startupPolicy='optional'"), before: create + "{own}/{vm}"},
		{name: "local-iso", devices: localISO, before: create + "{own}/{vm}", obstacle: eject},
		{name: "deleted-iso", devices: localISO, before: create + "{own}/{vm}", after: "rm {own}/{vm}", obstacle: eject},
	}
}

func deviceKinds() []vmKind {
	const (
		nic    = "<interface type='bridge'><source bridge='{vm}'/><model type='virtio'/><rom enabled='no'/>%s</interface>"
		bridge = "ip link add {vm} type bridge"
		share  = "<source dir='/srv/{vm}.dir'/><target dir='share'/></filesystem>"
	)
	return []vmKind{
		{name: "vnc", devices: "<graphics type='vnc' autoport='yes' listen='0.0.0.0'/>"},
		{name: "vnc-fixed-port", devices: "<graphics type='vnc' port='5990'/>"},
		{name: "vnc-own-address", devices: "<graphics type='vnc' autoport='yes' listen='{source}'/>", obstacle: "the address {source}"},
		{name: "vnc-port-taken", devices: "<graphics type='vnc' port='" + takenPort + "'/>", obstacle: "port " + takenPort},
		{name: "bridge", devices: fmt.Sprintf(nic, ""), both: bridge},
		{name: "missing-bridge", devices: fmt.Sprintf(nic, ""), before: bridge, obstacle: "bridge {vm} does not exist"},
		{name: "tap-taken", devices: fmt.Sprintf(nic, "<target dev='fixed0'/>"), both: bridge, target: "ip link add fixed0 type bridge", obstacle: "fixed0, is in use"},
		{name: "guest-agent", devices: "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel><serial type='pty'/>"},
		{name: "serial-log", devices: "<serial type='file'><source path='{own}/{vm}/log'/></serial>", before: "mkdir {own}/{vm}", obstacle: "directory {own}/{vm} does not exist"},
		{name: "tpm", devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"},
		{name: "pinned", top: "<cputune><vcpupin vcpu='0' cpuset='0'/></cputune>"},
		{name: "shmem", devices: "<shmem name='haven-lab' role='peer'><model type='ivshmem-plain'/><size unit='M'>1</size></shmem>", after: "rm /dev/shm/haven-lab", obstacle: "shared memory"},
		{name: "unmounted-9p", devices: "<filesystem type='mount' accessmode='mapped'>" + share, before: "mkdir /srv/{vm}.dir"},
		{
			name: "virtiofs", top: "<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>",
			devices: "<filesystem type='mount'><driver type='virtiofs'/><binary><sandbox mode='chroot'/></binary>" + share,
			before:  "mkdir /srv/{vm}.dir", obstacle: "virtiofs", mayMigrate: true,
		},
	}
}

// cpuKinds uses the mode "maximum", which is host-passthrough without KVM.
func cpuKinds() []vmKind {
	return []vmKind{
		{name: "host-model", top: "<cpu mode='host-model'/>"},
		{name: "passthrough", top: "<cpu mode='maximum'/>"},
		{name: "host-model-older", top: "<cpu mode='host-model'/>", olderCPU: true, obstacle: "the CPU lacks aes,"},
		{name: "passthrough-older", top: "<cpu mode='maximum'/>", olderCPU: true, obstacle: "the CPU lacks aes,", harmful: true},
		{name: "passthrough-masked", top: "<cpu mode='maximum'><feature policy='disable' name='aes'/></cpu>", olderCPU: true},
		{name: "old-model-older", top: "<cpu><model>Nehalem</model></cpu>", olderCPU: true},
		{name: "new-model-older", top: "<cpu><model>Westmere</model></cpu>", olderCPU: true, obstacle: "the CPU lacks aes,"},
	}
}
