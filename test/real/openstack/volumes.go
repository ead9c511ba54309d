package openstack

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
)

// Volume creates a bootable volume with the lab's guest. The image properties are a JSON object.
func (c *Cloud) Volume(properties string) string {
	c.t.Helper()
	Until(c.t, "Cinder to have a pool", func() bool {
		var reply struct{ Pools []struct{ Name string } }
		return c.try("GET", Cinder+"/scheduler-stats/get_pools", "", &reply) == nil && len(reply.Pools) > 0
	})
	var reply struct{ Volume struct{ ID, Status string } }
	c.Call("POST", Cinder+"/volumes", `{"volume": {"size": 1}}`, &reply)
	url := Cinder + "/volumes/" + reply.Volume.ID
	Until(c.t, "a new volume", func() bool {
		c.Call("GET", url, "", &reply)
		return reply.Volume.Status != "creating"
	})
	files, _ := filepath.Glob(filepath.Join("/proc", c.pid, "root", lab.HostStorePath, "volumes/*/volume-"+reply.Volume.ID))
	if len(files) != 1 {
		c.t.Fatalf("the volume is %+v, with the files %q", reply.Volume, files)
	}
	disk, err := os.OpenFile(files[0], os.O_WRONLY, 0)
	must.NoError(c.t, err)
	_, err = disk.Write(guestos.Slow)
	must.NoError(c.t, err)
	must.NoError(c.t, disk.Close())
	c.Call("POST", url+"/action", `{"os-set_bootable": {"bootable": true}}`, nil)
	c.Call("POST", url+"/action", `{"os-set_image_metadata": {"metadata": `+properties+`}}`, nil)
	return reply.Volume.ID
}

// BootVolume creates a server that boots from a volume and has a port on a new network.
func (c *Cloud) BootVolume(name, host, volume string) string {
	c.t.Helper()
	var reply struct{ Network struct{ ID string } }
	c.Call("POST", Neutron+"/networks", `{"network": {}}`, &reply)
	c.Call("POST", Neutron+"/subnets", fmt.Sprintf(`{"subnet": {"network_id": %q, "ip_version": 4, "cidr": "192.0.2.0/24"}}`, reply.Network.ID), nil)
	return c.create(name, host, "", map[string]any{
		"networks":                []any{map[string]any{"uuid": reply.Network.ID}},
		"block_device_mapping_v2": []any{map[string]any{"uuid": volume, "boot_index": 0, "source_type": "volume", "destination_type": "volume"}},
	})
}

// PortHosts returns the host to which Neutron has bound each port of a server.
func (a *Admin) PortHosts(server string) (hosts []string) {
	a.t.Helper()
	var reply struct {
		Ports []struct {
			Host string `json:"binding:host_id"`
		}
	}
	a.Call("GET", Neutron+"/ports?device_id="+server, "", &reply)
	for _, p := range reply.Ports {
		hosts = append(hosts, p.Host)
	}
	return hosts
}

// VolumeHosts returns the hosts to which Cinder has attached a volume.
func (a *Admin) VolumeHosts(volume string) (hosts []string) {
	a.t.Helper()
	var reply struct {
		Volume struct {
			Attachments []struct {
				Host string `json:"host_name"`
			}
		}
	}
	a.Call("GET", Cinder+"/volumes/"+volume, "", &reply)
	for _, attachment := range reply.Volume.Attachments {
		hosts = append(hosts, attachment.Host)
	}
	return hosts
}
