package ledger

import (
	"errors"
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
)

// withFirmware is a cluster at level 3 in which a runs vm1, which has an emulated TPM.
func withFirmware() []Command {
	all := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}}
	for _, h := range []haven.HostID{"a", "b", "c"} {
		r := register(h, haven.BootID(h+"1"), haven.StateID("s"+h), 1)
		r.Level = firmwareLevel
		all = append(all, r)
	}
	p := protect(vm1, "a", "a1")
	p.Facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/a", Value: "id"}}}
	p.Facts.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleTPMState, Device: haven.EmulatedTPM}}
	return append(all, RaiseLevel{Level: firmwareLevel, At: stamp}, p)
}

func save(host haven.HostID, replaces, digest string) SaveFirmware {
	return SaveFirmware{VM: vm1, Host: host, Replaces: replaces, Copy: FirmwareCopy{Digest: digest, KeyID: "k", Data: []byte("sealed " + digest), At: stamp}}
}

func outdate(replaces string) SaveFirmware {
	return SaveFirmware{VM: vm1, Host: "a", Replaces: replaces, Copy: FirmwareCopy{Problem: "unreadable"}}
}

// firmwareFailover takes vm1 to b from an outdated copy.
func firmwareFailover() []Command {
	return with(withFirmware(), save("a", "", "d1"), outdate("d1"), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"),
		RetryVM{VM: vm1, Epoch: 1, By: "op", At: stamp, AcceptFirmwareLoss: true},
		order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), report(vm1, 2, "b", "b1", haven.OrderStarted))
}

func TestSaveFirmware(t *testing.T) {
	saved := with(withFirmware(), save("a", "", "d1"))
	tests := []struct {
		name         string
		before       []Command
		do           SaveFirmware
		rejected     bool
		digest, data string
	}{
		{"first copy", withFirmware(), save("a", "", "d1"), false, "d1", "sealed d1"},
		{"newer copy", saved, save("a", "d1", "d2"), false, "d2", "sealed d2"},
		{"sent twice", saved, save("a", "", "d1"), false, "d1", "sealed d1"},
		{"delayed older copy", with(saved, save("a", "d1", "d2")), save("a", "", "d1"), true, "d2", "sealed d2"},
		{"from a host that does not run it", saved, save("b", "d1", "d2"), true, "d1", "sealed d1"},
		{"outdated, and the data stays", saved, outdate("d1"), false, "", "sealed d1"},
		{"readable again", with(saved, outdate("d1")), save("a", "", "d2"), false, "d2", "sealed d2"},
		{"from its former host", firmwareFailover(), save("a", "", "d2"), true, "", "sealed d1"},
		{"from its new host", firmwareFailover(), save("b", "", "d2"), false, "d2", "sealed d2"},
		{"neither data nor problem", saved, SaveFirmware{VM: vm1, Host: "a", Replaces: "d1"}, true, "d1", "sealed d1"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := build(t, tt.before...)
			err := s.Apply(logged(t, tt.do), pos)
			if got := s.VMs[vm1].Firmware; errors.Is(err, ErrRejected) != tt.rejected || got.Digest != tt.digest || string(got.Data) != tt.data {
				t.Errorf("error %v, digest %q, data %q", err, got.Digest, got.Data)
			}
		})
	}
}

func TestFirmwareLossIsAcceptedForOneStart(t *testing.T) {
	history := firmwareFailover()
	var lacks []bool
	for _, undone := range []int{4, 2, 0} { // before the retry, after it, and after the start
		lacks = append(lacks, build(t, history[:len(history)-undone]...).VMs[vm1].LacksFirmware())
	}
	if fmt.Sprint(lacks) != "[true false true]" {
		t.Errorf("it lacks its firmware state: %v", lacks)
	}
}

func TestReplicatedTPMIsNoObstacle(t *testing.T) {
	s := build(t, withFirmware()...)
	vm := s.VMs[vm1]
	if len(vm.Obstacles()) > 0 || len(s.PolicyOf(vm).AllowedHosts) > 0 {
		t.Errorf("obstacles %v, allowed hosts %v", vm.Obstacles(), s.PolicyOf(vm).AllowedHosts)
	}
	if vm.Facts.Needs.FirmwareState = false; len(vm.Obstacles()) != 1 { // as below level 3
		t.Errorf("without replication the obstacles are %v", vm.Obstacles())
	}
}

func TestFirmwareTotalIsLimited(t *testing.T) {
	s := build(t, with(withFirmware(), save("a", "", "d1"))...)
	s.VMs["other"] = &VM{Firmware: FirmwareCopy{Data: make([]byte, MaxFirmwareTotal-len("sealed d1"))}}
	mustApply(t, s, save("a", "d1", "longer"))
	if got := s.VMs[vm1].Firmware; got.Current() || got.Problem == "" || string(got.Data) != "sealed d1" {
		t.Errorf("the copy is %+v, want the old one marked outdated", got)
	}
}
