package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// powerCommand describes a subcommand of 'haven fence' that uses a host's fence devices.
type powerCommand struct {
	action               haven.FenceAction
	short, long, example string
	reason               bool // the command asks for a reason
	force, all, light    bool // the command has --force; --all; --for and --off
}

func (a *app) fencePower(v powerCommand) *cobra.Command {
	use := string(v.action) + " HOST"
	if v.all {
		use = string(v.action) + " {HOST | --all}"
	}
	cmd := &cobra.Command{Use: use, Short: v.short, Long: v.long, Args: cobra.MaximumNArgs(1), Example: v.example}
	var f *actFlags
	if v.reason {
		f = a.actWithReasonPrompt(cmd, "Reason for powering it "+string(v.action), v.action == haven.ActionOff)
	} else {
		f = a.addActionFlags(cmd, "the reason, for the audit log")
	}
	var force, all bool
	if v.force {
		cmd.Flags().BoolVar(&force, "force", false, "proceed even though the host shows signs of life")
	}
	if v.all {
		cmd.Flags().BoolVar(&all, "all", false, "all hosts that have a fence device")
	}
	var length time.Duration
	var dark bool
	if v.light {
		cmd.Flags().DurationVar(&length, "for", 0, "blink for this `time`, from 1s to 255s")
		cmd.Flags().BoolVar(&dark, "off", false, "turn the light off")
	}
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case all == (len(args) == 1):
			return usagef("name exactly one host%s", map[bool]string{true: ", or give --all"}[v.all])
		case force:
			if err := f.askName(cmd); err != nil {
				return err
			}
		}
		act := client.Act{Force: force}
		if timed := cmd.Flags().Changed("for"); timed || dark {
			seconds, err := lightSeconds(length, timed, dark)
			if err != nil {
				return err
			}
			act.Light = &seconds
		}
		return a.runPowerAction(cmd, f, v.action, args, act)
	}
	return cmd
}

// lightSeconds returns for how many seconds the identify light should be on. 0 switches it off.
func lightSeconds(length time.Duration, timed, dark bool) (int, error) {
	switch {
	case timed && dark:
		return 0, usagef("--for and --off cannot be used together")
	case dark:
		return 0, nil
	case length < time.Second || length > client.MaxBlinkSeconds*time.Second || length%time.Second != 0:
		return 0, usagef("--for must be whole seconds from 1s to %ds, not %s", client.MaxBlinkSeconds, length)
	}
	return int(length / time.Second), nil
}

// runPowerAction requests the action for each host, and prints the results. An empty list means all hosts that have a
// fence device.
func (a *app) runPowerAction(cmd *cobra.Command, f *actFlags, action haven.FenceAction, hosts []string, act client.Act) error {
	s, err := f.dial(cmd.Context())
	if err != nil {
		return err
	}
	defer s.close()
	if len(hosts) == 0 {
		if hosts, err = s.hostsWithDevices(); err != nil {
			return err
		}
		if len(hosts) == 0 {
			return errors.New("no host has a fence device")
		}
	}
	var bad []string
	answers := requestPowerActions(s, f, action, hosts, act)
	for i, name := range hosts {
		answer := <-answers[i]
		if !answer.AuditAt.IsZero() {
			answer = a.awaitPower(cmd.Context(), f.target, answer.FenceAnswer)
		}
		if answer.err != nil && len(hosts) == 1 {
			return answer.err
		}
		if answer.err != nil {
			a.progress(fmt.Sprintf("%s: %v", name, answer.err))
		} else if a.json() {
			a.printRaw(answer.doc)
		} else {
			a.showPower(answer.FenceAnswer)
		}
		if !answer.succeeded() {
			bad = append(bad, name)
		}
	}
	if len(bad) > 0 {
		return errors.New("fence " + string(action) + " failed for " + strings.Join(bad, ", "))
	}
	return nil
}

// powerWait is how long an agent tries a power command.
const powerWait = time.Minute

// awaitPower reads the result of a slow power command from the audit log.
func (a *app) awaitPower(ctx context.Context, to *target, answer client.FenceAnswer) powerAnswer {
	a.progress(fmt.Sprintf("Waiting up to a minute for the fence device of %s.", answer.Host))
	ctx, cancel := context.WithTimeout(ctx, powerWait)
	defer cancel()
	for {
		entries, _ := fetch[[]client.Audit](ctx, to, client.PathAudit) // The master may be changing.
		for _, e := range entries {
			if e.At.Equal(answer.AuditAt) && e.Host == answer.Host && e.Outcome != client.StatusBegun {
				answer.Status, answer.Detail, answer.DetailText = e.Outcome, e.Detail, e.DetailText
				doc, err := json.Marshal(answer)
				return powerAnswer{answer, doc, err}
			}
		}
		if !sleep.For(ctx, pollInterval) {
			return powerAnswer{err: fmt.Errorf("fence %s has no result yet; to see the power state, run: haven fence status %s", answer.Action, answer.Host)}
		}
	}
}

// powerAnswer is the result of an action on one host.
type powerAnswer struct {
	client.FenceAnswer
	doc json.RawMessage
	err error
}

// succeeded reports whether the action did not fail and, for a test, whether all devices passed.
func (p powerAnswer) succeeded() bool {
	return p.err == nil && p.Status != "failed" && (p.Action != haven.ActionTest || devicesPassed(p.Devices))
}

// maxPowerRequests is the number of concurrent requests. An unreachable BMC takes seconds to fail, and all
// requests share one timeout.
const maxPowerRequests = 16

// requestPowerActions requests the action for several hosts concurrently. It returns one result channel per host, in order.
func requestPowerActions(s *session, f *actFlags, action haven.FenceAction, hosts []string, act client.Act) []chan powerAnswer {
	answers := make([]chan powerAnswer, len(hosts))
	slots := make(chan struct{}, maxPowerRequests)
	for i, name := range hosts {
		answers[i] = make(chan powerAnswer, 1)
		go func() {
			slots <- struct{}{}
			answers[i] <- requestPowerAction(s, f, action, name, act)
			<-slots
		}()
	}
	return answers
}

// requestPowerAction requests the action for one host.
func requestPowerAction(s *session, f *actFlags, action haven.FenceAction, name string, act client.Act) powerAnswer {
	host, err := hostArg(name)
	if err != nil {
		return powerAnswer{err: err}
	}
	doc, err := s.post(client.FencePath(host, action), f.withOperator(act))
	if err != nil {
		return powerAnswer{err: err}
	}
	answer, err := decode[client.FenceAnswer](doc)
	return powerAnswer{answer, doc, err}
}

// devicesPassed reports whether there are devices, and each has answered and is trusted to confirm a power-off.
func devicesPassed(devices []client.DeviceStatus) bool {
	for _, d := range devices {
		if d.Failed != "" || !d.Trusted {
			return false
		}
	}
	return len(devices) > 0
}

func (a *app) showPower(answer client.FenceAnswer) {
	if len(answer.Devices) == 0 {
		a.printWrapped("", powerOutcome(answer)+" "+plain.Capital(answer.Detail))
		return
	}
	for _, d := range answer.Devices {
		place, state := devicePlace(d)
		text := fmt.Sprintf("%s, %s, %s: ", answer.Host, place, d.Device)
		if d.Failed != "" {
			text += deviceFailure(d)
		} else {
			text += state
		}
		if d.Took > 0 {
			text += fmt.Sprintf(" (in %s)", precise(d.Took.Duration()))
		}
		if answer.Action == haven.ActionTest {
			text += deviceTrustText(d)
		}
		a.printWrapped("", oneLine(text))
		if answer.Action == haven.ActionTest && d.Advice != "" {
			a.printWrapped("  ", oneLine(d.Advice))
		}
	}
}

// powerOutcome returns a sentence that describes the result of a power command.
func powerOutcome(answer client.FenceAnswer) string {
	command := map[haven.FenceAction]string{
		haven.ActionOff: "Powering off", haven.ActionOn: "Powering on", haven.ActionBlink: "Switching the identify light of",
	}[answer.Action]
	outcome := map[string]string{"done": "is done", "begun": "has begun", "failed": "failed"}[answer.Status]
	if command == "" || outcome == "" {
		return fmt.Sprintf("%s: %s: %s.", answer.Host, answer.Action, answer.Status)
	}
	return fmt.Sprintf("%s %s %s.", command, answer.Host, outcome)
}

// hostsWithDevices lists the hosts that have a fence device.
func (s *session) hostsWithDevices() ([]string, error) {
	doc, err := s.get("/v1/hosts")
	if err != nil {
		return nil, err
	}
	hosts, err := decode[[]client.Host](doc)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, h := range hosts {
		if h.Power.State != "none" && h.Role != haven.RoleWitness {
			names = append(names, string(h.Host))
		}
	}
	slices.SortFunc(names, natural.Compare)
	return names, nil
}

// powerCommands returns the subcommands that use a host's fence devices.
func powerCommands() []powerCommand {
	return []powerCommand{
		{
			action: haven.ActionStatus, short: "Read the power state from each of a host's fence devices", example: "  haven fence status kvm-03",
			long: "Read the current power state from each of a host's fence devices. No power\ncommand is sent.",
		},
		{
			action: haven.ActionTest, all: true, short: "Test fence devices without switching power", example: "  haven fence test kvm-03\n  haven fence test --all",
			long: "Test each of a host's fence devices without switching power. The test finds a\nwrong password, a missing privilege, an unreachable or busy device, and a device\nthat belongs to another host. It also says whether the device's \"off\" would\ncount as a proof. Exits with 1 if a device is unusable.",
		},
		{
			action: haven.ActionOff, reason: true, force: true, short: "Power a host off immediately", example: "  haven fence off kvm-03 --reason \"smoke from the power supply\"\n  haven fence off kvm-03 --force --by maria --reason \"it is corrupting data\"",
			long: "Power a host off through its fencing levels, and verify that it is off. Its VMs\nstart elsewhere once it is confirmed off, unless it is in maintenance. The\ncommand is refused while the host shows any sign of life, unless you pass\n--force and your name. It does not count towards fencing.limit.",
		},
		{
			action: haven.ActionOn, reason: true, short: "Power a host on", example: "  haven fence on kvm-03 --reason \"repaired\"",
			long: "Power a host on through each of its fence devices that reports off. The command\nis refused while the host is being fenced.",
		},
		{
			action: haven.ActionBlink, light: true, short: "Turn a host's identify light on or off",
			example: "  haven fence blink kvm-03\n  haven fence blink kvm-03 --for 4m\n  haven fence blink kvm-03 --off",
			long:    "Blink a host's identify light, to find it in the rack. With IPMI it blinks for\n255 s, which is the maximum, or for the time given by --for. Redfish devices and\nprograms have no timer; their light blinks until you turn it off with --off.",
		},
	}
}

func (a *app) fenceCap() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reset", Short: "Reset the power-off limit", Args: cobra.NoArgs,
		Long: `Haven powers off no more hosts once fencing.limit is reached. When you know why
so many hosts failed, use this command to reset the count. Fencing that the
limit was holding continues at once.`,
		Example: "  haven fence cap reset --reason \"three faulty mainboards replaced\"",
	}
	f := a.actWithReasonPrompt(cmd, "Reason for the reset", false)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.postAction(cmd.Context(), client.PathPowerOffLimitReset, client.Act{}, "The power-off limit is reset.")
	}
	return group("cap", "Manage the power-off limit", "  haven fence cap reset --reason \"three faulty mainboards replaced\"", cmd)
}
