package cli

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
)

// networkNote says why a VM is cut off from its network, if it is.
func networkNote(v client.VM) string {
	if v.NetworkProblem == "" {
		return ""
	}
	return fmt.Sprintf("cut off: on %s, %s. %s", v.Owner, v.NetworkProblem, v.NetworkResponse)
}

// guestNetworkTexts describes the guests' networks on a host: all, or those that are down.
func guestNetworkTexts(h client.Host, all bool) (texts []string) {
	for _, n := range h.GuestNetworks {
		if all || n.State == "down" {
			texts = append(texts, fmt.Sprintf("%s is %s (%s)", n.Name, n.State, n.Detail))
		}
	}
	return texts
}
