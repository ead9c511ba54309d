// Package guestwatch observes this host's guests from outside, and keeps what the host reports about them. Package
// gueststatus draws the conclusions.
package guestwatch

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// Observer looks at the guests of this host. It sends nothing in a guest's name, and reads only Ethernet headers.
type Observer interface {
	// Sample returns what it has seen of the given VMs since the previous call, and stops watching all others. A VM
	// about which nothing is known may be missing. local has the MAC addresses of all active VMs on this host, whose
	// frames are not from beyond the host. Calls do not overlap, and return when ctx ends, whatever hangs.
	Sample(ctx context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample
	// Close stops watching all VMs.
	Close() error
}
