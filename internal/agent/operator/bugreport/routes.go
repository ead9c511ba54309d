package bugreport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// Time limits. The API allows a request 15 s.
const (
	answerTimeout = 14 * time.Second
	hostTimeout   = 11 * time.Second
	logTimeout    = 5 * time.Second
	// libvirtTimeout is short, because a libvirt that hangs may be what is being reported.
	libvirtTimeout = time.Second
	// sameReportFor is how long after the cluster's part a host's part belongs to the same report.
	sameReportFor = 5 * time.Minute
)

const auditEntry = "the audit entry about this report"

// reportRequest says who has asked for the cluster's part of a report, and when.
type reportRequest struct {
	by string
	at time.Time
}

// Routes returns the routes of bug reports.
func (co *Collector) Routes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathBugReport, Access: api.AccessAdmin, Serve: co.serveCluster, Answer: client.BugReportPart{},
			Summary: "Returns the cluster's part of a bug report: its status, hosts, VMs, incidents and audit log, and the doctor's findings.",
		},
		{
			Pattern: "GET /v1/hosts/{host}/report", Access: api.AccessAdmin, Serve: co.askHost, Answer: client.BugReportPart{},
			Summary: "Returns a host's part of a bug report: its versions, status, settings, logs and recordings.",
			Query:   []api.Param{{Name: "max_bytes", Description: "The size limit of the files, in bytes. The default and maximum is 20 MiB.", Example: "1048576"}},
			Errors:  []int{http.StatusNotFound},
		},
	}
}

func (co *Collector) serveCluster(ctx context.Context, c *api.Call) (any, error) {
	act := co.d.Audit.Detach(ctx)
	co.latest.Store(&reportRequest{by: act.By, at: time.Now()})
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	master, _ := co.d.Consensus.Master()
	part := co.collect(ctx, "cluster", client.MaxBugReportBytes/4, co.scrubber, func(b *bundle) {
		co.addCluster(ctx, b, c, master)
		b.noteOmission(auditEntry, co.d.Audit.RecordLater(act))
	})
	part.Hosts, part.Master = co.d.Config.Current().HostIDs(), master
	return part, nil
}

// askHost fetches a host's part of the report. If the host does not answer, the returned part says why,
// and the error is nil.
func (co *Collector) askHost(ctx context.Context, c *api.Call) (any, error) {
	host := haven.HostID(c.Path("host"))
	if _, ok := co.d.Config.Current().Host(host); !ok {
		return nil, fmt.Errorf("host %q: %w", host, haven.ErrNotFound)
	}
	limit, err := strconv.Atoi(cmp.Or(c.Query("max_bytes"), strconv.Itoa(client.MaxBugReportBytes)))
	if err != nil || limit < 1 || limit > client.MaxBugReportBytes {
		return nil, api.BadRequest(fmt.Errorf("max_bytes is %.30q; use a number from 1 to %d", c.Query("max_bytes"), client.MaxBugReportBytes))
	}
	auditErr := co.auditHostPart(ctx)
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	part, err := co.d.Peers.BugReport.Call(ctx, host, peer.BugReportRequest{MaxBytes: limit})
	if err != nil {
		return client.BugReportPart{Host: host, Missing: whyMissing(err)}, nil
	}
	if auditErr != nil {
		part.Omitted = append(part.Omitted, fmt.Sprintf("%s: %v", auditEntry, auditErr))
	}
	return part, nil
}

// auditHostPart records a request for a host's part, unless the entry for the whole report covers it.
// One entry for each host would push others out of the audit log of a large cluster.
func (co *Collector) auditHostPart(ctx context.Context) error {
	act := co.d.Audit.Detach(ctx)
	if whole := co.latest.Load(); whole != nil && whole.by == act.By && time.Since(whole.at) < sameReportFor {
		return nil
	}
	return co.d.Audit.RecordLater(act)
}

func whyMissing(err error) string {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "its agent did not answer in time"
	}
	return fmt.Sprintf("its agent did not answer (%v)", err)
}

// ServeHost returns this host's part.
func (co *Collector) ServeHost(ctx context.Context, _ haven.HostID, q peer.BugReportRequest) (client.BugReportPart, error) {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	return co.collect(ctx, "hosts/"+string(co.d.Host), min(q.MaxBytes, client.MaxBugReportBytes), co.scrubber, func(b *bundle) { co.addHost(ctx, b) }), nil
}

// collect calls fill to add files to directory dir of the archive, and returns them. If ctx ends first, it
// returns the files that were added so far.
func (co *Collector) collect(ctx context.Context, dir string, limit int, scrubber func(context.Context) *redact.Scrubber, fill func(*bundle)) client.BugReportPart {
	part := client.BugReportPart{Host: co.d.Host, Version: co.d.Version}
	select {
	case co.collecting <- struct{}{}:
	case <-ctx.Done():
		part.Missing = "its agent is still busy with an earlier report, and a disk may be hanging"
		return part
	}
	b := &bundle{dir: dir, limit: limit}
	done := make(chan struct{})
	go func() { // It is not waited for: a read may hang in the kernel.
		defer func() { <-co.collecting }()
		defer close(done)
		b.scrubber = scrubber(ctx)
		fill(b)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	part.Files, part.Omitted = b.contents()
	if ctx.Err() != nil {
		part.Omitted = append(part.Omitted, "further files: they could not be read in time")
	}
	return part
}
