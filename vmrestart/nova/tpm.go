package nova

import (
	"context"
	"net/url"
)

// tpmProperty is the image property that gives a server a vTPM.
const tpmProperty = "hw_tpm_version"

// hasTPM reports whether the server's image, boot volume or flavor asks for a vTPM. It uses
// Nova's copy of the image properties, because those in Glance may have changed since.
func (s server) hasTPM() bool {
	image, _ := s.Image.(map[string]any)
	properties, _ := image["properties"].(map[string]any)
	version, _ := properties[tpmProperty].(string)
	return version != "" || s.volumeTPM || s.Flavor.ExtraSpecs["hw:tpm_version"] != ""
}

// findVolumeTPMs marks the servers of a host whose boot volume asks for a vTPM. A failover must not
// wait for Cinder, so this ignores errors and remembers the servers that have none. If it misses
// one, Nova refuses the evacuation and says why.
func (c *Client) findVolumeTPMs(ctx context.Context, host string, servers []server) {
	ctx, cancel := withDeadlineFraction(ctx, 10)
	defer cancel()
	c.mu.Lock()
	before, without := c.withoutTPM[host], map[string]bool{}
	c.mu.Unlock()
	for i, s := range servers {
		known := s.Image != "" || before[s.ID]
		if !known {
			servers[i].volumeTPM, known = c.bootVolumeTPM(ctx, s)
		}
		without[s.ID] = known && !servers[i].volumeTPM
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.withoutTPM[host] = without
}

func (c *Client) bootVolumeTPM(ctx context.Context, s server) (has, known bool) {
	for _, v := range s.Volumes {
		var reply struct {
			Volume struct {
				Properties  map[string]string `json:"volume_image_metadata"`
				Attachments []struct {
					Device string
					Server string `json:"server_id"`
				}
			}
		}
		if c.read(ctx, api{service: volumeService}, "/volumes/"+url.PathEscape(v.ID), &reply) != nil {
			break
		}
		for _, a := range reply.Volume.Attachments {
			if a.Server == s.ID && a.Device == s.RootDevice {
				return reply.Volume.Properties[tpmProperty] != "", true
			}
		}
	}
	return false, false
}
