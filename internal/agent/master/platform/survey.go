package platform

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// checkEvery is the pause between checks of the manager, and recheckAfter that after an error.
	checkEvery   = time.Minute
	recheckAfter = 15 * time.Second
	// loginRetryPause is the pause before refused credentials are tried again, because failed logins lock accounts.
	loginRetryPause = 15 * time.Minute
	// listEvery is how often a host whose guests are the same is listed again, for their metadata.
	listEvery = 5 * time.Minute
	// listsAtOnce is how many hosts are listed in one round.
	listsAtOnce = 4
	// reopenEvery is how often the credentials are read again while they work.
	reopenEvery = 10 * time.Minute
)

// survey holds the results of the master's periodic checks of the cloud manager. It is immutable.
type survey struct {
	term *consensus.Leadership
	cfg  *config.Config

	checked  time.Time
	client   vmrestart.Platform // that made the check
	err      error
	problems []vmrestart.PlatformProblem
	hosts    map[haven.HostID]listing
}

// listing holds the guests that the cloud manager lists for one host, and the libvirt domains that the host itself
// reported at that time.
type listing struct {
	name    string
	at      time.Time
	domains []haven.VMID
	guests  []vmrestart.Guest
	// mismatched is set if the cloud manager lists none of the host's domains, although they have not changed since
	// the previous listing. The host's platform_name is then probably wrong.
	mismatched bool
	// changed is set if the domains differ from those of the listing before.
	changed bool
}

func (s *survey) failed() bool { return s != nil && s.err != nil }

// loginComparer is a manager's client that logs in to an account.
type loginComparer interface {
	SameLogin(other vmrestart.Platform) bool
}

// checkDue reports whether the manager is to be checked now, with these settings and this client.
func (s *survey) checkDue(now time.Time, cfg *config.Config, client vmrestart.Platform) bool {
	pause := checkEvery
	if s.failed() {
		pause = recheckAfter
	}
	if last, ok := s.client.(loginComparer); ok && errors.Is(s.err, vmrestart.ErrLoginRefused) && last.SameLogin(client) {
		pause = loginRetryPause
	}
	return s.cfg != cfg || now.Sub(s.checked) >= pause
}

// RunSurvey keeps the cloud manager's client up to date until ctx ends. It runs on every host, so that a newly elected
// master need not read credentials from disk. On the master it also checks the cloud manager and lists the guests.
func (p *Manager) RunSurvey(ctx context.Context) {
	var openedAt time.Time
	var openedFor *config.Config // Any change may have brought new secrets.
	for ctx.Err() == nil {
		cfg, replaced := p.d.Config.Watch()
		var tick <-chan time.Time
		if cfg.Platform.Type != "" {
			o, age := p.opened.Load(), time.Since(openedAt)
			if cfg != openedFor || age >= reopenEvery || (age >= recheckAfter && (o.err != nil || p.current().failed())) {
				p.open(cfg.Platform)
				openedAt, openedFor = time.Now(), cfg
			}
			if term := p.d.Consensus.Leading(); term != nil {
				p.refresh(ctx, term, cfg)
			}
			tick = time.After(idleInterval)
		}
		select {
		case <-ctx.Done():
		case <-replaced:
		case <-tick:
		}
	}
}

// current returns the survey of this master term, or nil.
func (p *Manager) current() *survey {
	if s := p.survey.Load(); s != nil && s.term == p.d.Consensus.Leading() && s.cfg.Platform.Type == p.d.Config.Current().Platform.Type {
		return s
	}
	return nil
}

func (p *Manager) refresh(ctx context.Context, term *consensus.Leadership, cfg *config.Config) {
	next := survey{term: term}
	if last := p.current(); last != nil {
		next = *last
	}
	if client := p.opened.Load().client; next.checkDue(time.Now(), cfg, client) {
		next.cfg, next.client = cfg, client
		next.problems, next.err = p.check(ctx, cfg)
		next.checked = time.Now()
	}
	if next.err == nil {
		next.hosts, next.err = p.list(ctx, cfg, p.d.Hosts(term), next.hosts)
	}
	p.survey.Store(&next)
}

func (p *Manager) check(ctx context.Context, cfg *config.Config) (problems []vmrestart.PlatformProblem, err error) {
	var names []string
	for _, id := range cfg.HostIDs() {
		if name := cfg.PlatformName(id); name != "" {
			names = append(names, name)
		}
	}
	err = p.call(ctx, func(ctx context.Context, client vmrestart.Platform) (err error) {
		problems, err = client.Check(ctx, names)
		return err
	})
	return problems, err
}

// list reads the guests of a few hosts whose domains have changed, or whose listing is old.
func (p *Manager) list(
	ctx context.Context, cfg *config.Config, views map[haven.HostID]recovery.HostView, last map[haven.HostID]listing,
) (map[haven.HostID]listing, error) {
	all, room := maps.Clone(last), listsAtOnce
	if all == nil {
		all = map[haven.HostID]listing{}
	}
	maps.DeleteFunc(all, func(id haven.HostID, l listing) bool { return l.name != cfg.PlatformName(id) })
	for _, id := range cfg.HostIDs() {
		l := listing{name: cfg.PlatformName(id), at: time.Now(), domains: domainsOf(views[id].CurrentInventory(), cfg.Platform.Type)}
		if !views[id].Connected {
			l.domains = nil
		}
		if old := all[id]; l.name == "" || !old.due(l) {
			continue
		}
		err := p.call(ctx, func(ctx context.Context, client vmrestart.Platform) (err error) {
			l.guests, err = client.Guests(ctx, l.name)
			return err
		})
		// The check reports an unknown host, as in a Nova cell that is down. The other hosts are not affected.
		if err != nil && !errors.Is(err, vmrestart.ErrUnknownHost) {
			return all, err
		}
		l.changed = !slices.Equal(l.domains, all[id].domains)
		l.mismatched = err == nil && len(l.domains) > 0 && len(l.unlisted()) == len(l.domains) && !l.changed
		if all[id], room = l, room-1; room == 0 {
			break
		}
	}
	return all, nil
}

// due reports whether a host's guests should be listed again, given its current domains in now. The cloud manager's
// records can lag behind libvirt: a new domain already runs while its guest is still shown as being built. A listing
// is therefore repeated sooner if it lacks a domain, or if it was the first after the domains changed.
func (l listing) due(now listing) bool {
	age := now.at.Sub(l.at)
	return age >= listEvery || !slices.Equal(l.domains, now.domains) || (age >= recheckAfter && (l.changed || len(l.unlisted()) > 0))
}

// unlisted returns the domains that run on the host although the manager does not have them there.
func (l listing) unlisted() []haven.VMID {
	return slices.DeleteFunc(slices.Clone(l.domains), func(id haven.VMID) bool {
		return slices.ContainsFunc(l.guests, func(g vmrestart.Guest) bool { return g.VM == id })
	})
}

// domainsOf returns the running domains of a manager, sorted.
func domainsOf(inv haven.Inventory, manager haven.Manager) (ids []haven.VMID) {
	for _, info := range inv.VMs {
		if info.Manager == manager && info.State == haven.VMRunning {
			ids = append(ids, info.ID)
		}
	}
	slices.Sort(ids)
	return ids
}
