package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// loadInstalled loads the configuration of a host that is set up, and finds its entry. cluster
// is the name that the operator expects, or empty.
func (h *Host) loadInstalled(cluster string) (*config.Config, haven.HostID, error) {
	cfg, err := config.Load(h.Config, h.ConfigOptions...)
	switch {
	case errors.Is(err, config.ErrNoSettings), errors.Is(err, config.ErrCacheDamaged):
		return nil, "", fmt.Errorf("%s belongs to a cluster whose settings this host has lost. If other hosts of it run, 'systemctl start havend' "+
			"fetches them. To start over, run 'haven reset'", h.Config)
	case err != nil:
		return nil, "", fmt.Errorf("this host has a configuration already, which is not overwritten and cannot be used: %w", err)
	case cluster != "" && cfg.Cluster != cluster:
		return nil, "", fmt.Errorf("this host is a member of cluster %s, not %s; run 'haven reset', and repeat this command", cfg.Cluster, cluster)
	case !cfg.Managed():
		return nil, "", fmt.Errorf("this host is a member of cluster %s, which is configured in %s; 'haven config adopt' moves its settings into the ledger", cfg.Cluster, h.Config)
	}
	id, err := cfg.HostOfMachine(h.Hostname)
	return cfg, id, err
}

// checkPlanMatches describes an existing cluster, and refuses a plan that differs from it.
func (h *Host) checkPlanMatches(p Plan, r *Result) error {
	cfg, id, err := h.loadInstalled(p.Cluster)
	if err != nil {
		return err
	}
	if p.Name != "" && !strings.EqualFold(p.Name, string(id)) {
		return fmt.Errorf("this host is %s in cluster %s, not %s; to rename it, remove it and add it again", id, cfg.Cluster, p.Name)
	}
	differences, err := p.differences(cfg, id)
	if err != nil {
		return err
	}
	if len(differences) > 0 {
		return fmt.Errorf("cluster %s exists with other settings: %s. Nothing was changed; use 'haven config set' to change them", cfg.Cluster, strings.Join(differences, "; "))
	}
	r.describe(cfg, id)
	return nil
}

func (p Plan) differences(cfg *config.Config, id haven.HostID) ([]string, error) {
	p.leastSilence = cfg.LeastWatchdogSilence(doctor.FastTimeout)
	wanted, err := p.apply(cfg.Settings(), id)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, c := range cfg.Settings().Diff(wanted) {
		all = append(all, fmt.Sprintf("%s is %s, not %s", c.Key, cmp.Or(c.Old, "unset"), cmp.Or(c.New, "unset")))
	}
	if p.Store != "" {
		store, err := storeAt(p.Store)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(cfg.Heartbeat.Stores, func(s config.Store) bool { return s.Path == store.Path }) {
			all = append(all, "heartbeat.stores does not have "+store.Path)
		}
	}
	if ref := cfg.Fencing.Devices[bmcDevice].PasswordFile; p.BMCPassword.Reveal() != "" && ref != "" {
		password, _, err := cfg.ReadSecret(ref)
		if err != nil {
			return nil, fmt.Errorf("cannot compare the BMC password: %w", err)
		}
		if password.Reveal() != p.BMCPassword.Reveal() {
			all = append(all, "the BMC password differs ('haven config set-password' changes it)")
		}
	}
	return all, nil
}
