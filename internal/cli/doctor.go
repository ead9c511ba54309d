package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) doctor() *cobra.Command {
	cmd := &cobra.Command{
		Use: "doctor [HOST...]", Short: "Find problems on each host, and say how to fix them",
		Long: `Check each host and list the problems, worst first, with why they matter and how
to fix them. Nothing is changed, except that the lock test creates and removes
an empty file on each shared mount with VM disks.

If the local agent does not answer, only this host is checked. That also works
before the cluster has formed, and with an invalid configuration.

Exits with 5 if a check fails, and with 0 if there are only warnings.`,
		Example: "  haven doctor\n  haven doctor kvm-03 --all\n  haven doctor -o json",
	}
	to := a.addTargetFlags(cmd)
	all := cmd.Flags().Bool("all", false, "also show checks that passed")
	cmd.ValidArgsFunction = a.completeHosts(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var hosts []haven.HostID
		for _, name := range args {
			host, err := haven.ParseHostID(name)
			if err != nil {
				return usageError{err}
			}
			hosts = append(hosts, host)
		}
		report, err := a.examine(cmd.Context(), to, hosts)
		if err != nil {
			return err
		}
		if !*all {
			report.Findings = slices.DeleteFunc(report.Findings, func(f doctor.Finding) bool { return f.Weight == doctor.OK })
		}
		if a.json() {
			if err := a.printJSON(report); err != nil {
				return err
			}
		} else {
			a.showReport(report)
		}
		if report.Worst() == doctor.Fail {
			return exitError{ExitUnhealthy, errors.New("at least one check failed")}
		}
		return nil
	}
	return cmd
}

// examine fetches the doctor's report from the agent. If the local agent is down, it examines only this host.
func (a *app) examine(ctx context.Context, to *target, hosts []haven.HostID) (doctor.Report, error) {
	s, err := to.dial(ctx)
	if err != nil {
		return doctor.Report{}, err
	}
	defer s.close()
	var names []string
	for _, h := range hosts {
		names = append(names, string(h))
	}
	doc, err := s.get("/v1/doctor?host=" + url.QueryEscape(strings.Join(names, ",")))
	if err == nil {
		return decode[doctor.Report](doc)
	}
	if !s.localAgentIsDown(err) || len(hosts) > 0 {
		return doctor.Report{}, err
	}
	seen, alone := a.examineWithoutAgent(ctx, a.configPath, to.timeout)
	if alone != nil {
		return doctor.Report{}, fmt.Errorf("%w. Checking this host without its agent also failed: %w", err, alone)
	}
	for i := range seen.Facts {
		seen.Facts[i].NoAgent = err.Error()
	}
	return doctor.Examine(seen), nil
}

// localAgentIsDown reports whether a request failed because this host's own agent does not answer.
func (s *session) localAgentIsDown(err error) bool {
	_, answered := errors.AsType[*client.Error](err)
	return !answered && s.local && !s.unconfigured && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, context.Canceled)
}

// examineWithoutAgent runs "havend --examine", which needs no running agent.
func (a *app) examineWithoutAgent(ctx context.Context, configPath string, limit time.Duration) (doctor.Collected, error) {
	return runAgentJSON[doctor.Collected](ctx, a, limit, "--examine", "--config", configPath)
}

// runAgentJSON runs havend, and decodes the JSON that it prints.
func runAgentJSON[T any](ctx context.Context, a *app, limit time.Duration, args ...string) (seen T, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var out, problems bytes.Buffer
	cmd := exec.CommandContext(ctx, a.Agent, args...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &problems, time.Second
	if err := cmd.Run(); err != nil {
		return seen, fmt.Errorf("run %s: %w %s", a.Agent, err, strings.TrimSpace(problems.String()))
	}
	if err := json.Unmarshal(out.Bytes(), &seen); err != nil {
		return seen, fmt.Errorf("read what %s found: %w", a.Agent, err)
	}
	return seen, nil
}

func (a *app) showReport(r doctor.Report) {
	if r.LocalOnly {
		a.warnf("only this host, %s, was checked, because its agent does not answer", r.By)
	}
	counts := map[doctor.Weight]int{}
	for _, f := range r.Findings {
		counts[f.Weight]++
		a.printHanging(strings.ToUpper(fmt.Sprintf("%-6s", f.Weight)), fmt.Sprintf("%s: %s", f.Check, findingText(f)))
		if f.Why != "" {
			a.printWrapped("      ", f.Why)
		}
		if f.Advice != "" {
			a.advice("      → ", f.Advice)
		}
		if f.Weight != doctor.OK {
			a.printf("\n")
		}
	}
	if counts[doctor.OK] > 0 {
		a.printf("\n")
	}
	a.printWrapped("", fmt.Sprintf("%s checked: %s, %s.", plain.Count(len(r.Hosts), "host"), plain.Count(counts[doctor.Fail], "failure"), plain.Count(counts[doctor.Warn], "warning")))
}

// findingText returns the text of a finding, preceded by the affected hosts.
func findingText(f doctor.Finding) string {
	if len(f.Hosts) == 0 {
		return f.Found
	}
	return plain.Join(f.Hosts) + ": " + f.Found
}

// advice prints like printHanging, but puts each quoted fencing setting on a line of its own, because it could not be
// pasted if it were wrapped.
func (a *app) advice(prefix, text string) {
	indent := strings.Repeat(" ", utf8.RuneCountInString(prefix))
	for _, command := range regexp.MustCompile(`(haven config set )?'(fencing|hosts\.HOST\.fencing)=\{.*?\}'`).FindAllString(text, -1) {
		before, after, _ := strings.Cut(text, command)
		a.printHanging(prefix, before)
		a.printf("%s  %s\n", indent, sanitizeText(command))
		prefix, text = indent, strings.TrimLeft(after, ".,; ")
	}
	a.printHanging(prefix, text)
}
