package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) config() *cobra.Command {
	return group("config", "Show, change and check the configuration", "  haven config show\n  haven config edit\n  haven config set fencing.action=reboot\n  haven config set-password\n  haven config check",
		a.configShow(), a.configEdit(), a.configSet(), a.configSetPassword(), a.configUnset(), a.configApply(), a.configDiff(), a.configHistory(), a.configRollback(),
		a.configAdopt(), a.configCheck())
}

// configProblem is the JSON form of an error or warning in the configuration.
type configProblem struct {
	Severity string `json:"severity"` // error or warning
	File     string `json:"file"`
	Line     int    `json:"line,omitempty"`
	Column   int    `json:"column,omitempty"`
	Key      string `json:"key,omitempty"`
	Message  string `json:"message"`
	Advice   string `json:"advice,omitempty"`
}

func (a *app) configCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check [FILE]", Short: "Check the configuration and the files that it names", Args: cobra.MaximumNArgs(1),
		Long: `Check the configuration and the files that it names on this machine, then have
havend run its start-up without opening ports. A running agent is not affected.
Exits with 0 when the agent can start, perhaps with warnings. Where havend is
not installed, a warning says that the start-up was not tested.`,
		Example: "  haven config check\n  haven config check ./haven.yaml -o json",
	}
	host := cmd.Flags().String("host", "", "`name` of this host in the hosts section (default: its hostname)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path := a.configPath
		if len(args) > 0 {
			path = args[0]
		}
		report, err := a.inspect(cmd.Context(), path, *host)
		switch {
		case err != nil:
			return err
		case a.json():
			return a.printReportJSON(report)
		case report.Print(a.Stdout) != 0:
			return exitError{ExitFailed, errors.New("the agent cannot start with this configuration")}
		}
		return nil
	}
	return cmd
}

// inspect checks the configuration, the files that it names and the certificates. If they pass, it
// returns the report of "havend --check", or its own with a warning if havend cannot be run.
func (a *app) inspect(ctx context.Context, path, host string) (config.Report, error) {
	own, err := config.Inspect(path, checkCertificates, a.ConfigOptions...)
	if err != nil || len(own.Problems) > 0 {
		return own, err
	}
	report, err := a.agentCheck(ctx, path, host)
	if err != nil {
		own.Warn("the agent's start-up was not tested: "+sanitizeText(err.Error()), "run 'havend --check' on each host")
		return own, nil
	}
	return report, nil
}

func checkCertificates(c *config.Config) error {
	_, err := pki.LoadCredentials(c.Cluster, pki.Files{CA: c.API.CAFile, Cert: c.API.CertFile, Key: c.API.KeyFile}, slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("cannot load the certificates: %w", err)
	}
	return nil
}

// agentCheckTimeout leaves havend time to copy and load a large ledger.
const agentCheckTimeout = 2 * time.Minute

// agentCheck runs "havend --check". It fails if havend is missing, or too old for --json.
func (a *app) agentCheck(ctx context.Context, path, host string) (report config.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, agentCheckTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, a.Agent, "--check", "--json", "--config", path, "--host", host)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if json.Unmarshal(out, &report) == nil && report.File != "" {
		return report, nil
	}
	line, _, _ := strings.Cut(stderr.String(), "\n")
	err = fmt.Errorf("cannot run %s: %s", cmp.Or(a.Agent, "havend"), cmp.Or(line, fmt.Sprint(cmp.Or(err, errors.New("it printed no report")))))
	if cmd.Process != nil && a.agentKnowsJSON(ctx) { // It crashed or hung.
		return config.Report{File: path, Problems: []config.Problem{{File: path, Message: sanitizeText(err.Error()), Advice: "run 'havend --check' to see more"}}}, nil
	}
	return report, err
}

// agentKnowsJSON reports whether havend accepts the flag --json.
func (a *app) agentKnowsJSON(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), defaultTimeout)
	defer cancel()
	return exec.CommandContext(ctx, a.Agent, "--json", "--version").Run() == nil
}

func (a *app) printReportJSON(report config.Report) error {
	out := []configProblem{}
	for _, p := range report.Problems {
		out = append(out, describe("error", p))
	}
	for _, p := range report.Warnings {
		out = append(out, describe("warning", p))
	}
	if err := a.printJSON(out); err != nil {
		return err
	}
	if len(report.Problems) > 0 {
		return exitError{ExitFailed, fmt.Errorf("%s: %s", report.File, plain.Count(len(report.Problems), "error"))}
	}
	return nil
}

func describe(severity string, p config.Problem) configProblem {
	return configProblem{severity, p.File, p.Line, p.Column, p.Key, p.Message, p.Advice}
}
