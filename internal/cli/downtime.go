package cli

import (
	"cmp"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) downtime() *cobra.Command {
	cmd := &cobra.Command{
		Use: "downtime [VM]", Short: "Show how often and how long each VM was down", Args: cobra.MaximumNArgs(1),
		Long: `Show each protected VM's outages in a period, their minutes, and the percentage
of the time in which it was not down. With a VM, also list its outages.

If the record does not cover the whole period, a note says so, and the
percentage is that of the recorded part. The guest's boot time, pauses and
stops by a user do not count as downtime.`,
		Example: "  haven downtime --since 90d\n  haven downtime web-1 --since 2026-10-01",
	}
	to := a.addTargetFlags(cmd)
	since := cmd.Flags().String("since", "30d", "a `period` in days or hours, such as 90d or 12h, or its first day in UTC")
	cmd.ValidArgsFunction = completeVMs(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := client.ParseSince(*since, a.Now()); err != nil {
			return usagef("--since: %v", err)
		}
		query := url.Values{"since": {*since}}
		if len(args) > 0 {
			if args[0] == "" {
				return usagef("the name of the VM is empty")
			}
			query.Set("vm", args[0])
		}
		return printDocument(a, cmd, to, client.PathDowntime+"?"+query.Encode(), func(d client.Downtime) { a.showDowntime(d, len(args) > 0) })
	}
	return cmd
}

func (a *app) showDowntime(d client.Downtime, withOutages bool) {
	if d.Since.IsZero() {
		a.printWrapped("", "The master has an older version, which cannot sum up a period. Upgrade it first.")
		return
	}
	if len(d.VMs) == 0 {
		a.printf("No VM is protected.\n")
		return
	}
	a.printf("Downtime since %s UTC\n\n", d.Since.UTC().Format("2006-01-02 15:04"))
	// VMs that were protected together share their note, so each note is printed once.
	var notes []string
	marks := map[string]string{}
	t := newTable("VM", "OUTAGES", "MINUTES", "AVAILABLE", "NOW", "RECORD")
	for _, v := range d.VMs {
		if v.Incomplete != "" && marks[v.Incomplete] == "" {
			notes = append(notes, v.Incomplete)
			marks[v.Incomplete] = fmt.Sprintf("incomplete (%d)", len(notes))
		}
		available := ""
		if v.Availability != nil {
			available = fmt.Sprintf("%.3f %%", *v.Availability)
		}
		minutes := fmt.Sprintf("%.1f", v.Total.Duration().Minutes())
		t.row([]string{v.Name, fmt.Sprint(len(v.Outages)), minutes, available, downNow(v), cmp.Or(marks[v.Incomplete], "complete")})
	}
	a.printTable(t)
	if withOutages {
		a.showOutages(d.VMs[0].Outages)
	}
	a.printf("\n")
	for i, note := range notes {
		a.printHanging(fmt.Sprintf("(%d) ", i+1), note)
	}
	a.printWrapped("", d.Note)
}

// downNow says whether a VM's latest outage lasts.
func downNow(v client.VMDowntime) string {
	switch {
	case !v.Down:
		return ""
	case v.Outages[0].Presumed:
		return "presumed down"
	}
	return "down"
}

// showOutages lists the outages of one VM, if it has any.
func (a *app) showOutages(all []client.Outage) {
	if len(all) == 0 {
		return
	}
	a.printf("\nOutages, newest first\n")
	t := newTable("BEGAN (UTC)", "DOWN FOR", "INCIDENT")
	for _, o := range all {
		t.row([]string{o.From.UTC().Format(time.DateTime), o.DurationText, string(o.Incident)}, o.Text)
	}
	a.printTable(t)
}
