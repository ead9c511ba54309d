// Package qemuproc finds the processes of VMs in the process table, without asking libvirt. A VM
// is present while any thread of its QEMU is, because that thread may still have a write in flight (P1).
package qemuproc
