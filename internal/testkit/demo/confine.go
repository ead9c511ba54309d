package demo

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// confine keeps an agent from sending anything out of the demo.
func (d *demo) confine(deps *agent.Deps) {
	deps.Net = hostsOnly{deps.Net, d.addresses}
	deps.Notifier = loggingNotifier{
		Notifier: notify.New(notify.Config{Cluster: deps.Config.Cluster, Self: deps.Host, Log: deps.Log}),
		truth:    d.truth,
	}
}

// hostsOnly is a network on which only the simulated hosts can be reached.
type hostsOnly struct {
	netx.Stack
	hosts map[netip.Addr]bool
}

func (n hostsOnly) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if to, err := netip.ParseAddrPort(addr); err != nil || !n.hosts[to.Addr()] {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH}
	}
	return n.Stack.DialContext(ctx, network, addr)
}

// loggingNotifier delivers the messages for every recipient to the log of the simulation.
type loggingNotifier struct {
	*notify.Notifier
	truth *truth
}

// Configure replaces the recipients. It uses neither their addresses nor their secrets.
func (n loggingNotifier) Configure(c config.Notify) error {
	var targets []notify.Target
	add := func(kind, name, least string, brief bool) {
		severity, _ := notify.ParseSeverity(cmp.Or(least, c.MinSeverity)) // The settings are valid.
		targets = append(targets, notify.Target{Name: name, Type: kind, MinSeverity: severity, Brief: brief, Sender: inbox{name, n.truth}})
	}
	for _, e := range c.Email {
		add("email", e.Name, e.MinSeverity, e.Events != "all")
	}
	for _, s := range c.SNMP {
		add("snmp", s.Name, s.MinSeverity, s.Events == "brief")
	}
	for _, w := range c.Webhook {
		add("webhook", w.Name, w.MinSeverity, w.Events == "brief" || (w.Events == "" && w.IsChat()))
	}
	n.SetTargets(targets, notify.DefaultLimits())
	return nil
}

// inbox is a simulated recipient.
type inbox struct {
	name  string
	truth *truth
}

func (i inbox) Send(_ context.Context, m notify.Message) error {
	i.truth.note(world.Event{Text: fmt.Sprintf("%s receives from %s: %s", i.name, m.By, cmp.Or(m.Title, m.Text))})
	return nil
}
