package failover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// separableFinding warns of VMs that can reach each other only while they share a host. It is only a warning,
// because they may never talk to each other.
func separableFinding(n recovery.LocalNetwork) finding {
	const commandsShown = 3
	group := sharedGroup(n)
	var names, commands []string
	for _, vm := range n.VMs {
		names = append(names, vm.Name)
		if !slices.Contains(vm.Groups, group) {
			commands = append(commands, joinGroupCommand(vm, group))
		}
	}
	fix := "If they talk to each other, keep them together: " + strings.Join(commands[:min(len(commands), commandsShown)], " && ")
	if len(commands) > commandsShown {
		fix += ". Do the same for the other VMs"
	}
	detail := fmt.Sprintf("%s share %s, which does not reach other hosts, so a failover or a migration can cut them off from each other", recovery.SomeNames(names), n.Network)
	return blocking(client.CauseNetworkLocal, n.Host, detail, fix+". If they do not talk, set their policy network_lost to ignore").withLevel(client.LevelWarning)
}

// sharedGroup returns a keep-together group that one of the VMs has already, or else a new one. Its name has the
// host's, so that it does not pull in the VMs of other hosts.
func sharedGroup(n recovery.LocalNetwork) haven.Group {
	for _, vm := range n.VMs {
		if i := slices.IndexFunc(vm.Groups, func(g haven.Group) bool { return g.Rule == haven.KeepTogether }); i >= 0 {
			return vm.Groups[i]
		}
	}
	return haven.Group{Name: fmt.Sprintf("net-%.59s", n.Host), Rule: haven.KeepTogether, Strength: haven.GroupStrict}
}

// joinGroupCommand returns the command that adds a VM to a group. It repeats the VM's other groups, because
// the command replaces the list.
func joinGroupCommand(vm recovery.Neighbour, group haven.Group) string {
	var groups []string
	for _, g := range append(slices.Clip(vm.Groups), group) {
		groups = append(groups, fmt.Sprintf("%s/%s/%s", g.Name, g.Rule, cmp.Or(g.Strength, haven.DefaultGroupStrength)))
	}
	return fmt.Sprintf("haven vm set %s groups=%s", plain.ShellQuote(vm.Name), strings.Join(groups, ","))
}
