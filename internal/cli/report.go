package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/targz"
)

const (
	// reportsAtOnce is how many hosts are asked at the same time.
	reportsAtOnce = 16
	// agentlessReportTimeout is longer than havend takes for a report without the agent.
	agentlessReportTimeout = time.Minute
)

// bugReport describes an archive.
type bugReport struct {
	File    string                 `json:"file"`
	Bytes   int                    `json:"bytes"`
	Cluster client.BugReportPart   `json:"cluster"`
	Hosts   []client.BugReportPart `json:"hosts"`
	// WithoutAgent is set if no agent answered, so that the report has only this host.
	WithoutAgent bool `json:"alone,omitempty"`
}

func (a *app) report() *cobra.Command {
	cmd := &cobra.Command{
		Use: "report [HOST...]", Short: "Write an archive to attach to a bug report",
		Long: `Write one archive with the versions, status, doctor's findings, settings, audit
log, incident recordings, and Haven's and libvirt's recent logs of every host
that answers. It needs the admin role, and works without a master. If this
host's agent does not answer, the archive covers only this host.

Passwords, keys and tokens are removed. Names and addresses are not.

The archive is at most 20 MiB, and says what is left out. Name hosts to collect
only their logs and recordings, which leaves more room for each.`,
		Example: "  haven report\n  haven report kvm-03 --file /tmp/kvm-03.tar.gz",
	}
	to := a.addTargetFlags(cmd)
	file := cmd.Flags().StringP("file", "f", "", "the `file` to write (default: haven-report-TIME.tar.gz)")
	cmd.ValidArgsFunction = a.completeHosts(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r := &bugReport{File: cmp.Or(*file, "haven-report-"+a.Now().UTC().Format("20060102-150405")+".tar.gz")}
		if err := checkReportFile(r.File); err != nil {
			return err
		}
		if err := r.collect(cmd.Context(), to, args); err != nil {
			return err
		}
		if err := r.write(a.Version, a.Now(), a.reportTexts(r)); err != nil {
			return err
		}
		if a.json() {
			return a.printJSON(r)
		}
		a.printWrapped("", fmt.Sprintf("Wrote %s (%d KiB).", r.File, r.Bytes>>10+1))
		for _, line := range r.summary() {
			a.printWrapped("", line)
		}
		return nil
	}
	return cmd
}

// checkReportFile finds a wrong path before the hosts are asked.
func checkReportFile(path string) error {
	if path == "-" {
		return usagef("--file needs the name of a file; the archive is not written to standard output")
	}
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists; name a new file with --file", path)
	}
	if _, err := os.Stat(filepath.Dir(path)); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// collect fetches the parts of the cluster and of the named hosts, or of all.
func (r *bugReport) collect(ctx context.Context, to *target, names []string) error {
	to.a.progress("Collecting the report. This can take a minute.")
	s, err := to.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.get(client.PathBugReport)
	switch {
	case err != nil && s.localAgentIsDown(err) && len(names) == 0:
		return r.collectWithoutAgent(ctx, to.a, err)
	case err != nil:
		return err
	}
	if r.Cluster, err = decode[client.BugReportPart](doc); err != nil {
		return err
	}
	var known []string
	for _, host := range r.Cluster.Hosts {
		known = append(known, string(host))
		if len(names) == 0 || slices.Contains(names, string(host)) {
			r.Hosts = append(r.Hosts, client.BugReportPart{Host: host})
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return notFound("host", name, known)
		}
	}
	r.collectHosts(ctx, to)
	if ctx.Err() != nil {
		return errors.New("interrupted; no report was written")
	}
	return nil
}

// collectWithoutAgent runs havend as a child process to collect this host's part when no agent answers.
// noAgent is the error of the request to the agent.
func (r *bugReport) collectWithoutAgent(ctx context.Context, a *app, noAgent error) error {
	part, err := runAgentJSON[client.BugReportPart](ctx, a, agentlessReportTimeout, handover.ReportArg, a.configPath)
	if err != nil {
		return fmt.Errorf("%w. Collecting a report without the agent also failed: %w", noAgent, err)
	}
	a.warnf("%s", errorText(noAgent))
	r.WithoutAgent, r.Cluster.Host, r.Hosts = true, part.Host, []client.BugReportPart{part}
	return nil
}

// collectHosts gives each host an equal share of the size limit. The master has the latest
// recordings, so it goes last and also gets what the others have left.
func (r *bugReport) collectHosts(ctx context.Context, to *target) {
	share := r.remainingBytes() / max(len(r.Hosts), 1)
	slots := make(chan struct{}, reportsAtOnce)
	var others sync.WaitGroup
	var master *client.BugReportPart
	for i := range r.Hosts {
		part := &r.Hosts[i]
		if part.Host == r.Cluster.Master {
			master = part
			continue
		}
		slots <- struct{}{}
		others.Go(func() {
			*part = to.reportPart(ctx, part.Host, share)
			<-slots
		})
	}
	others.Wait()
	if master != nil {
		*master = to.reportPart(ctx, master.Host, r.remainingBytes())
	}
}

// remainingBytes returns how many bytes may still be added.
func (r *bugReport) remainingBytes() int {
	room := client.MaxBugReportBytes - client.BugReportSummaryBytes - len(r.Cluster.Files)
	for _, part := range r.Hosts {
		room -= len(part.Files)
	}
	return room
}

func (t *target) reportPart(ctx context.Context, host haven.HostID, limit int) client.BugReportPart {
	part, err := requestOnce[client.BugReportPart](ctx, t, fmt.Sprintf("/v1/hosts/%s/report?max_bytes=%d", url.PathEscape(string(host)), limit), nil)
	if err != nil {
		return client.BugReportPart{Host: host, Missing: errorText(err)}
	}
	return part
}

// write moves the parts' files into the archive.
func (r *bugReport) write(version string, now time.Time, texts []byte) error {
	lines := []string{fmt.Sprintf("Written by haven %s through %s at %s.", version, r.Cluster.Host, now.UTC().Format(time.RFC3339))}
	lines = append(lines, r.summary()...)
	var archive strings.Builder
	archive.Write(texts)
	archive.Write(r.Cluster.Files)
	r.Cluster.Files = nil
	for i, part := range r.Hosts {
		archive.Write(part.Files)
		r.Hosts[i].Files = nil
		if part.Version != "" {
			lines = append(lines, fmt.Sprintf("%s runs havend %s.", part.Host, part.Version))
		}
	}
	last, err := targz.LastEntry(client.BugReportDir+"/README.txt", []byte(strings.Join(lines, "\n")+"\n"), now)
	if err != nil {
		return fmt.Errorf("cannot build the archive: %w", err)
	}
	archive.Write(last)
	r.Bytes = archive.Len()
	return writeSecret(r.File, archive.String(), false)
}

// summary says what the archive has and lacks.
func (r *bugReport) summary() []string {
	var gaps []string
	if r.Cluster.Master == "" && !r.WithoutAgent {
		gaps = append(gaps, "There was no master, so the status may be out of date.")
	}
	if r.Cluster.Missing != "" {
		gaps = append(gaps, fmt.Sprintf("%s could not describe the cluster: %s.", r.Cluster.Host, r.Cluster.Missing))
	}
	for _, what := range r.Cluster.Omitted {
		gaps = append(gaps, fmt.Sprintf("Left out for the cluster: %s.", what))
	}
	answered := 0
	for _, part := range r.Hosts {
		if part.Missing != "" {
			gaps = append(gaps, fmt.Sprintf("%s is missing: %s. For its logs, run 'haven report' or 'journalctl -u havend' there.", part.Host, part.Missing))
			continue
		}
		answered++
		for _, what := range part.Omitted {
			gaps = append(gaps, fmt.Sprintf("Left out for %s: %s.", part.Host, what))
		}
	}
	covers := fmt.Sprintf("The report covers %d of %s.", answered, plain.Count(len(r.Cluster.Hosts), "host"))
	if r.WithoutAgent {
		covers = fmt.Sprintf("The report covers only %s, whose agent did not answer. For the status and the audit log, also run 'haven report' on another host.", r.Cluster.Host)
	}
	const privacy = "Passwords, keys and tokens are removed. The names and addresses of hosts, VMs and users are not, so read it before you publish it."
	return slices.Concat([]string{covers}, gaps, []string{privacy})
}
