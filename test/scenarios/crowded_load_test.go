//go:build lab

package scenarios

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/test/lab"
)

// The load grows with the site's size.
const (
	vmsPerDashboard = 5
	vmsPerScraper   = 100
	// jobPeriodPerVM, divided by the size, is the time between two VMs that the job defines.
	jobPeriodPerVM = 1000 * time.Second
)

const (
	// readersPerOffice is how many readers share a user and an address. That keeps them within the API's limits.
	readersPerOffice = 10
	scrapePeriod     = 15 * time.Second
	// jobVMs is how many VMs the job keeps. They exist long enough to be recorded.
	jobVMs = 4
)

// The page's timers, as in web/static/app.js and api.js.
const (
	calmPeriod    = 5 * time.Second
	troublePeriod = time.Second
	alonePeriod   = 2 * time.Second // without a stream of events
	answerLimit   = 8 * time.Second
	gatherPause   = 60 * time.Millisecond
	firstBackOff  = 2 * time.Second
	maxBackOff    = 8 * time.Second
)

// dashboardViews has what the open views read besides the status: mostly the Overview, and VMs, Hosts and Incidents.
var dashboardViews = [][]string{
	{client.PathMap},
	{client.PathMap},
	{"/v1/vms"},
	{client.PathMap},
	{"/v1/hosts", client.PathMap, "/v1/invitations"},
	{client.PathMap},
	{client.PathMap},
	{"/v1/vms"},
	{client.PathMap},
	{"/v1/incidents"},
}

// crowdLoad is the dashboards, the scrapers and the job of a site.
type crowdLoad struct {
	cancel  context.CancelFunc
	workers sync.WaitGroup
	begun   time.Time
	// requests counts the reads that ended, and failed those without a good answer. Both leave out a host that
	// could not be reached.
	requests, failed atomic.Int64
}

// startLoad returns once all dashboards are open.
func (c *crowdedSite) startLoad() *crowdLoad {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	load := &crowdLoad{cancel: cancel, begun: time.Now()}
	c.t.Cleanup(load.stop)
	load.workers.Go(func() {
		if err := c.defineAndDelete(ctx); ctx.Err() == nil {
			c.t.Errorf("the job that defines and deletes VMs: %v", err)
		}
	})
	hosts := c.lab.Hosts()
	dashboards, scrapers := c.size/vmsPerDashboard, c.size/vmsPerScraper
	var connect func() *http.Client
	for i := range dashboards + scrapers {
		if i%readersPerOffice == 0 {
			connect = c.newOffice(i / readersPerOffice)
		}
		if i < dashboards {
			d := newDashboard(apiReader{load, connect(), hosts[i%len(hosts)]}, dashboardViews[i%len(dashboardViews)])
			load.workers.Go(func() { d.listen(ctx) })
			load.workers.Go(func() { d.follow(ctx) })
			c.sleep(calmPeriod / time.Duration(dashboards)) // Users do not open their pages in step.
			continue
		}
		for _, h := range hosts {
			scraper := apiReader{load, connect(), h}
			delay := scrapePeriod * time.Duration(i-dashboards) / time.Duration(scrapers)
			load.workers.Go(func() { scraper.scrape(ctx, delay) })
		}
	}
	c.progress("%d dashboards and %d scrapers are reading", dashboards, scrapers)
	return load
}

func (l *crowdLoad) stop() {
	l.cancel()
	l.workers.Wait()
}

func (l *crowdLoad) requestRate() float64 {
	return float64(l.requests.Load()) / time.Since(l.begun).Seconds()
}

func (l *crowdLoad) failedPercent() float64 {
	return 100 * float64(l.failed.Load()) / float64(l.requests.Load())
}

// defineAndDelete is a job on the full host, as a CI system would run. It ends only with an error.
func (c *crowdedSite) defineAndDelete(ctx context.Context) error {
	tick := time.NewTicker(jobPeriodPerVM / time.Duration(c.size))
	defer tick.Stop()
	var kept []*lab.Guest
	for i := 0; ; i++ {
		g, err := c.lab.NewGuest(lab.GuestConfig{Name: fmt.Sprintf("job-%d", i)})
		if err != nil {
			return err
		}
		if err := g.Define(ctx, c.full); err != nil {
			return err
		}
		kept = append(kept, g)
		if len(kept) > jobVMs {
			_, err := c.full.Virsh(ctx, "undefine", kept[0].Name)
			if err := errors.Join(err, os.Remove(kept[0].Image())); err != nil {
				return err
			}
			kept = kept[1:]
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// officeNetwork is the operator's network, seen from one of its addresses.
type officeNetwork struct {
	seat
	address net.IP
}

func (o officeNetwork) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return lab.Netns(o.SeatNetns()).DialFrom(ctx, &net.TCPAddr{IP: o.address}, network, address)
}

// newOffice adds a viewer with an address on the lab's management network. The result makes clients for
// that user, each with its own connection.
func (c *crowdedSite) newOffice(number int) func() *http.Client {
	c.t.Helper()
	address := net.ParseIP(c.full.Address).To4()
	address[3] = byte(100 + number)
	c.ok(exec.CommandContext(c.t.Context(), "nsenter", "--net="+c.lab.SeatNetns(),
		"ip", "address", "add", address.String()+"/24", "dev", "mgmt").Run())
	pair, err := c.ca.IssueOperator(fmt.Sprintf("office-%d", number), pki.RoleViewer, pki.DefaultOperatorLifetime)
	c.ok(err)
	creds, err := pki.NewCredentials("lab", c.ca.Pair().Cert, pair)
	c.ok(err)
	return func() *http.Client {
		transport := tlsmux.NewTransport(officeNetwork{seat{c.lab}, address}, creds, c.apiAddress)
		c.t.Cleanup(transport.CloseIdleConnections)
		return &http.Client{Transport: transport}
	}
}

// apiReader reads from one agent.
type apiReader struct {
	load *crowdLoad
	web  *http.Client
	host *lab.Host
}

func (r apiReader) open(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+r.host.Name+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header = header
	return r.web.Do(request)
}

// read copies an answer to body, and returns its header, which is nil if no answer came.
func (r apiReader) read(ctx context.Context, path string, header http.Header, body io.Writer) http.Header {
	limited, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	response, err := r.open(limited, path, header)
	if err == nil {
		_, err = io.Copy(body, response.Body)
		err = errors.Join(err, response.Body.Close())
	}
	if err != nil && (ctx.Err() != nil || r.hostWasLost(err)) {
		return nil
	}
	r.load.requests.Add(1)
	if err != nil {
		r.load.failed.Add(1)
		return nil
	}
	if response.StatusCode >= http.StatusBadRequest {
		r.load.failed.Add(1)
	}
	return response.Header
}

// hostWasLost reports whether a request failed because of a power cut. A live host answers, or takes too long.
func (r apiReader) hostWasLost(err error) bool {
	on, _ := r.host.PowerIsOn()
	return !on || !errors.Is(err, context.DeadlineExceeded)
}

// scrape reads the metrics as Prometheus does, but does not unpack them.
func (r apiReader) scrape(ctx context.Context, delay time.Duration) {
	for pause := delay; sleep.For(ctx, pause); pause = scrapePeriod {
		r.read(ctx, "/metrics", http.Header{"Accept-Encoding": {"gzip"}}, io.Discard)
	}
}

// dashboard makes the requests of an open page.
type dashboard struct {
	apiReader
	answers []*pageAnswer
	// listening is set while the stream of events is open.
	listening atomic.Bool
	// woken has a value after an event.
	woken chan struct{}
	// healthy is from the latest status.
	healthy bool
}

// pageAnswer is what a page knows of one path.
type pageAnswer struct {
	path, tag string
	// refused is set if the agent was too busy for the latest read.
	refused bool
	// outdated is set by an event, until the path is read again.
	outdated atomic.Bool
}

func newDashboard(r apiReader, view []string) *dashboard {
	d := &dashboard{apiReader: r, woken: make(chan struct{}, 1)}
	for _, path := range append([]string{"/v1/status"}, view...) {
		d.answers = append(d.answers, &pageAnswer{path: path})
	}
	return d
}

func (d *dashboard) period() time.Duration {
	switch {
	case !d.healthy:
		return troublePeriod
	case !d.listening.Load():
		return alonePeriod
	}
	return calmPeriod
}

// follow reads everything once in each period, and sooner what an event has outdated. It rests after each round.
func (d *dashboard) follow(ctx context.Context) {
	var lastFull time.Time
	backOff := firstBackOff
	for ctx.Err() == nil {
		begun := time.Now()
		full := begun.Sub(lastFull) >= d.period()
		if full {
			lastFull = begun
		}
		var reads sync.WaitGroup
		for _, a := range d.answers {
			if a.outdated.Swap(false) || full {
				reads.Go(func() { d.refresh(ctx, a) })
			}
		}
		reads.Wait()
		if slices.ContainsFunc(d.answers, func(a *pageAnswer) bool { return a.refused }) {
			sleep.For(ctx, backOff/2+rand.N(backOff/2))
			backOff = min(2*backOff, maxBackOff)
		} else {
			sleep.For(ctx, min(time.Since(begun), calmPeriod))
			backOff = firstBackOff
		}
		select {
		case <-d.woken:
			sleep.For(ctx, gatherPause)
		case <-time.After(time.Until(lastFull.Add(d.period()))):
		case <-ctx.Done():
		}
	}
}

func (d *dashboard) refresh(ctx context.Context, a *pageAnswer) {
	header := http.Header{}
	if a.tag != "" {
		header.Set("If-None-Match", a.tag)
	}
	var status bytes.Buffer
	body := io.Discard
	if a.path == "/v1/status" {
		body = &status
	}
	answered := d.read(ctx, a.path, header, body)
	a.tag = cmp.Or(answered.Get("ETag"), a.tag)
	a.refused = answered.Get("Retry-After") != ""
	var read struct{ Healthy *bool }
	if json.Unmarshal(status.Bytes(), &read) == nil && read.Healthy != nil {
		d.healthy = *read.Healthy
	}
}

// listen keeps the stream of events open.
func (d *dashboard) listen(ctx context.Context) {
	header := http.Header{}
	for pause := time.Duration(0); sleep.For(ctx, pause); pause = alonePeriod {
		response, err := d.open(ctx, client.PathEvents+"?latest=50", header.Clone())
		if err != nil {
			continue
		}
		d.listening.Store(response.StatusCode == http.StatusOK)
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			var event client.Event
			data, isData := bytes.CutPrefix(lines.Bytes(), []byte("data:"))
			if isData && json.Unmarshal(data, &event) == nil {
				header.Set("Last-Event-ID", event.ID)
				d.take(event)
			}
		}
		d.listening.Store(false)
		_ = response.Body.Close()
	}
}

func (d *dashboard) take(event client.Event) {
	for _, a := range d.answers {
		if outdates(event, a.path) {
			a.outdated.Store(true)
		}
	}
	select {
	case d.woken <- struct{}{}:
	default:
	}
}

// outdates reports whether the page reads a path again after an event.
func outdates(event client.Event, path string) bool {
	aboutHost := event.Host != "" || event.Incident != ""
	switch path {
	case "/v1/status", "/v1/vms":
		return true
	case "/v1/hosts", "/v1/incidents":
		return aboutHost || event.VM == ""
	}
	return !aboutHost && event.VM == ""
}
