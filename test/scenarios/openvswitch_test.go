//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// startOpenVSwitch creates the bridge ovs0 with the userspace datapath. Each host has its own /run.
const startOpenVSwitch = `mkdir -p /run/openvswitch
ovsdb-tool create /run/openvswitch/conf.db
ovsdb-server /run/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock --detach
ovs-vswitchd --detach
ovs-vsctl --timeout=30 add-br ovs0 -- set bridge ovs0 datapath_type=netdev`

func TestVMOnUserspaceOpenVSwitchRestartsAndMoves(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	from, to := s.slave(), s.master()
	s.shellOn(from, startOpenVSwitch)
	s.shellOn(to, startOpenVSwitch)
	g := s.guest(from, lab.GuestConfig{Name: "web", Devices: `<interface type='bridge'><source bridge='ovs0'/>
		<virtualport type='openvswitch'/><model type='virtio'/><rom enabled='no'/></interface>`})
	s.vm(time.Minute, g, "to have a second host", func(v client.VM) bool { return v.Failover == client.FailoverReady })

	before := s.nonce(g)
	s.shellOn(from, `kill -KILL "$(cat /run/libvirt/qemu/web.pid)"`)
	s.elsewhere(time.Minute, g, before)
	s.protected(from, g)

	s.says(to, "web", "vm", "migrate", "web", to.Name)
	s.vm(2*time.Minute, g, "on "+to.Name, func(v client.VM) bool { return string(v.Owner) == to.Name && v.State == haven.VMRunning })
}
