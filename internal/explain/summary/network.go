package summary

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

const checkUplink = "Check the cable, the switch port and the VLANs of %s."

// ofLostNetworks summarises each host with VMs that are cut off from their network.
func ofLostNetworks(r *client.Readiness) (all []client.Summary) {
	if r == nil {
		return nil
	}
	for _, p := range r.Problems {
		if p.Cause == client.CauseVMNetwork {
			next, command := plain.Sentence(p.Fix), ""
			if i := strings.Index(p.Fix, ": haven "); i >= 0 {
				next, command = p.Fix[:i+1], p.Fix[i+2:]
			}
			all = append(all, client.Summary{
				Of: "cluster", Severity: client.SeverityCritical, Title: "VMs are cut off from their network", Happened: "On " + p.Text() + ".",
				Affected: "They keep running, but cannot be reached on that network.", Next: next, Command: command,
				Subject: client.TopicVMNetwork.Of(fmt.Sprint(p.Hosts)),
			})
		}
	}
	return all
}

func ofNetworkProblem(v client.VM) client.Summary {
	return advise(client.SeverityCritical, checkUplink, v.Owner).applyTo(client.Summary{
		Of: "vm", Host: v.Owner, Title: v.Name + " is cut off from its network", Happened: fmt.Sprintf("On %s, %s.", v.Owner, v.NetworkProblem),
		Affected: fmt.Sprintf("%s keeps running, but cannot be reached on that network. %s.", v.Name, v.NetworkResponse),
		Subject:  client.TopicVMNetwork.Of(string(v.VM)),
	})
}

// withLostNetwork turns the summary of an otherwise healthy host into a warning if one of its guest networks
// is down.
func withLostNetwork(s client.Summary, h client.Host) client.Summary {
	for _, n := range h.GuestNetworks {
		if n.State == "down" && s.Severity == client.SeverityOK {
			s.Title, s.Happened = fmt.Sprintf("A guest network is down on %s", h.Host), fmt.Sprintf("%s responds, but %s is down (%s).", h.Host, n.Name, n.Detail)
			return advise(client.SeverityWarning, checkUplink, h.Host).applyTo(s)
		}
	}
	return s
}
