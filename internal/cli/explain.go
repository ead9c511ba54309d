package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// explainLines is the most that explain prints without --verbose, and guestLines the most of them about guests.
const (
	explainLines = 10
	guestLines   = 2
)

func (a *app) explain() *cobra.Command {
	cmd := &cobra.Command{
		Use: "explain INCIDENT|HOST|VM", Short: "Say what happened to a host or VM, and what to do", Args: cobra.ExactArgs(1),
		Long: `Summarise an incident, a host or a VM in at most ten lines: what happened, which
VMs are affected, and what to do. Give a VM by name or UUID; if a host has the
same name, use the UUID.

--verbose adds the details. For an incident, these are the proof, the fencing
attempts, each VM's restart and the time line with its evidence. Times count
from the first suspicion, by the master's clock. For a host, they are the
present evidence and the latest changes of its verdict. --wide then adds
each observation as it was recorded. For a VM, they include all its outages.`,
		Example: "  haven explain kvm-03\n  haven explain web-1\n  haven explain 1122-045449-kvm-03 --verbose",
	}
	to := a.addTargetFlags(cmd)
	verbose := cmd.Flags().BoolP("verbose", "v", false, "also show the details and the evidence")
	cmd.ValidArgsFunction = a.completeSubjects(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if args[0] == "" {
			return usagef("the name is empty: give an incident, a host or a VM")
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		e := explainer{a, s, args[0], *verbose}
		for _, try := range []func() error{e.incident, e.host, e.vm} {
			err := try()
			if errors.Is(err, haven.ErrUnavailable) && e.vm() == nil { // A host without a master may know only the VMs.
				return nil
			}
			if !errors.Is(err, haven.ErrNotFound) {
				return err
			}
		}
		return e.unknown()
	}
	return cmd
}

// completeSubjects offers incidents, hosts and VMs.
func (a *app) completeSubjects(to *target) cobra.CompletionFunc {
	lists := []cobra.CompletionFunc{
		completeFromAPI(to, "/v1/incidents", func(in client.Incident) (string, string) { return string(in.ID), string(in.Step) }),
		a.completeHosts(to),
		completeVMs(to),
	}
	return func(cmd *cobra.Command, args []string, word string) (all []cobra.Completion, _ cobra.ShellCompDirective) {
		to.timeout = min(to.timeout, completeTimeout/2)
		for _, list := range lists {
			found, _ := list(cmd, args, word)
			all = append(all, found...)
		}
		return all, cobra.ShellCompDirectiveNoFileComp
	}
}

// explainer holds the state of 'haven explain'. Its methods incident, host and vm return haven.ErrNotFound if
// nothing of that kind has the name.
type explainer struct {
	a       *app
	s       *session
	name    string
	verbose bool
}

// explainAs fetches a document, and prints it as it is or hands it to show.
func explainAs[T any](e explainer, path string, show func(T) error) error {
	doc, err := e.s.get(path)
	if err != nil {
		return err
	}
	if e.a.json() {
		e.a.printRaw(doc)
		return nil
	}
	v, err := decode[T](doc)
	if err != nil {
		return err
	}
	if err := show(v); err != nil {
		return err
	}
	e.a.warnStale(e.s)
	return nil
}

// show prints a summary, or with --verbose the details. outages, unless it is empty, takes the place of the last line.
func (e explainer) show(s client.Summary, outages string, details func()) {
	if e.verbose {
		details()
		return
	}
	guests := e.a.fieldLines(s.Guests)
	for len(guests) > guestLines {
		guests = dropLine(guests)
	}
	room := explainLines - 1
	if s.Guests != "" {
		room -= len(guests)
	}
	e.a.showSummary(s, room)
	if s.Guests != "" {
		e.a.printField("Guests", strings.Join(guests, " "))
	}
	switch {
	case outages != "":
		e.a.printField("Outages", outages+"; add --verbose to list them")
	case s.Incident != "" && string(s.Incident) != e.name:
		e.a.printField("Details", fmt.Sprintf("add --verbose, or see incident %s", s.Incident))
	default:
		e.a.printField("Details", "add --verbose")
	}
}

func (e explainer) incident() error {
	return explainAs(e, "/v1/incidents/"+url.PathEscape(e.name), func(in client.Incident) error {
		e.show(in.Summary, "", func() { e.a.showIncident(in) })
		return nil
	})
}

func (e explainer) host() error {
	return explainAs(e, decisionsPath(e.name), func(decisions []client.Decision) error {
		h, found, err := e.s.findHost(e.name)
		if !found {
			return cmp.Or(err, haven.ErrNotFound)
		}
		e.show(h.Summary, "", func() {
			names := vmNames(func() []client.VMName { return listOf[client.VMName](e.s, pathVMNames) })
			e.a.showHost(h, names)
			e.a.showDecisions(decisions, names)
		})
		return nil
	})
}

func (e explainer) vm() error {
	return explainAs(e, "/v1/vms/"+url.PathEscape(e.name), func(v client.VMDetail) error {
		if v.Verification != nil {
			v.Summary.Guests = v.Verification.Sentence() + "."
		}
		outages := ""
		if d := v.Downtime; d != nil && len(d.Outages) > 1 {
			outages = fmt.Sprintf("%d, %s in total", len(d.Outages), d.TotalText)
		}
		e.show(v.Summary, outages, func() {
			e.a.showSummary(v.Summary, 0)
			e.a.printf("\n")
			v.Incident = cmp.Or(v.Incident, v.Summary.Incident)
			e.a.showVMFields(v.VM)
			if v.Downtime != nil {
				e.a.showOutages(v.Downtime.Outages)
			}
		})
		return nil
	})
}

// unknown returns the error for a name that matches no incident, host or VM.
func (e explainer) unknown() error {
	var names []string
	for _, h := range listOf[client.Host](e.s, "/v1/hosts") {
		names = append(names, string(h.Host))
	}
	for _, v := range listOf[client.VMName](e.s, pathVMNames) {
		names = append(names, v.Name)
	}
	for _, in := range listOf[client.Incident](e.s, "/v1/incidents") {
		names = append(names, string(in.ID))
	}
	return fmt.Errorf("there is no incident, host or VM %q%s", e.name,
		cmp.Or(suggest.Hint(e.name, names), "; 'haven incidents', 'haven hosts' and 'haven vms' list them"))
}

// listOf fetches an API list. It returns nil if the request fails.
func listOf[T any](s *session, path string) []T {
	doc, err := s.get(path)
	if err != nil {
		return nil
	}
	all, _ := decode[[]T](doc)
	return all
}

// showDecisions lists changes of a verdict, the latest first.
func (a *app) showDecisions(decisions []client.Decision, names plain.Names) {
	a.printf("\nVerdict changes, newest first\n")
	if len(decisions) == 0 {
		a.printWrapped("  ", "None is recorded.")
	}
	for _, d := range decisions {
		from, why := cmp.Or(string(d.From), "no verdict"), d.Why
		a.printHanging("  "+d.At.UTC().Format(timestampLayout)+"  ", fmt.Sprintf("%s → %s, by %s: %s", from, d.To, d.By, orDash(why)))
		if d.LeftOut > 0 {
			a.printWrapped("      ", "Not recorded: "+plain.Count(d.LeftOut, "earlier change"))
		}
		a.showEvidence("      ", d.Evidence, names)
	}
}
