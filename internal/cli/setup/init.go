package setup

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/pki"
)

// bmcDevice names the fence device of each host's BMC, and bmcKey is its section.
const (
	bmcDevice = "bmc"
	bmcKey    = "fencing.devices." + bmcDevice
)

// Plan holds the operator's choices for a new cluster. When Init is repeated, only the values that are set are
// compared with the cluster's.
type Plan struct {
	Cluster string
	Name    string // empty: the short host name
	Address netip.Addr
	// Store is a shared directory or a block device; empty for none.
	Store string
	// BMC is the address of this host's BMC. The account is the default for all hosts.
	BMC, BMCUser string
	BMCPassword  config.Secret
	// BMCPin selects Redfish for this host, and is the SHA-256 of its BMC's public key.
	BMCPin string
	// AcceptKey, if set, is asked about the key of a BMC that needs Redfish. It returns an error for no.
	AcceptKey func(client.BMCKey) error
	// Action is the fence action; empty for reboot in a new cluster, and for no change in an existing one.
	Action string
	// Lease turns on the storage lease.
	Lease    bool
	Watchdog bool
	// PatientWatchdog, with Watchdog, selects the patient timing instead of the fast one.
	PatientWatchdog bool
	// Set holds more settings, as KEY=VALUE.
	Set []string
	// AskAboutPlug, if set, is asked which of the offered proofs for a pulled plug to turn on. Otherwise all are.
	AskAboutPlug func(offer PlugProofs) (PlugProofs, error)

	// leastSilence is what the cluster's other timings require of the fast watchdog.
	leastSilence time.Duration
	// LeaseDecided and WatchdogDecided leave a proof out of that offer, because the operator has chosen already.
	LeaseDecided, WatchdogDecided bool
}

// Installed reports whether this host has a configuration that Init would keep.
func (h *Host) Installed() bool { return exists(h.Config) && !h.layout().hasRemovedMarker() }

// Init creates a cluster with this host as its only member. On a host that is set up it
// changes nothing but services that do not run.
func (h *Host) Init(ctx context.Context, p Plan) (r Result, err error) {
	l := h.layout()
	unlock, err := l.lock()
	if err != nil {
		return r, err
	}
	defer unlock()
	was, err := l.readPending()
	switch {
	case err != nil:
	case was.Command == "join":
		err = fmt.Errorf("this host has not finished joining cluster %s; repeat 'haven join', or undo it with 'haven reset'", was.Cluster)
	case h.Installed():
		err = h.checkPlanMatches(p, &r)
	default:
		err = h.create(ctx, p, was, &r)
	}
	if err != nil {
		return r, err
	}
	if exists(l.file(caKeyFile)) {
		r.CAKey = l.file(caKeyFile)
	}
	if err = errors.Join(l.clearPending(), h.startAndAwaitHealthy(ctx, &r)); err != nil {
		return r, fmt.Errorf("%w. The cluster's files are in place: fix the cause and repeat this command", err)
	}
	return r, nil
}

// newCluster is all that the first host's files hold.
type newCluster struct {
	hostMaterial
	id     haven.HostID
	pki    pki.BootstrapCertificates
	cache  config.Cache
	config *config.Config
}

// create checks this host and writes its files. No agent has run with the files of an
// interrupted run, so it makes them all again.
func (h *Host) create(ctx context.Context, p Plan, was pending, r *Result) error {
	l := h.layout()
	if was.Command == "" && !l.hasRemovedMarker() {
		if err := l.refuseLeftovers(l.file(caKeyFile)); err != nil {
			return err
		}
	}
	c, seen, err := h.tryPlanOrRedfish(ctx, &p)
	if err != nil {
		return err
	}
	f := findings{ignore: h.Ignore}
	var missing []config.Store
	for _, s := range c.config.Heartbeat.Stores {
		if !h.checkNewStore(ctx, &f, s, p.Cluster, was.Cluster == p.Cluster) {
			missing = append(missing, s)
		}
	}
	if f.checkFirstHost(seen); f.err() != nil {
		return f.err()
	}
	if c, err = h.askAboutPlug(p, c, &seen.Facts[0], r); err != nil {
		return err
	}
	f.virtualLease(c.config, c.id, &seen.Facts[0])
	if err := h.commit(ctx, c, missing, was, &f); err != nil {
		return err
	}
	r.describe(c.config, c.id)
	r.Changed, r.Warnings = true, f.warnings
	if len(c.config.Fencing.Storage) == 0 {
		r.PowerLoss = doctor.ProposePowerLossProof(seen.Facts[0])
	}
	return nil
}

// tryPlan designs a cluster and examines this host with it. The cluster is nil if the plan is invalid.
func (h *Host) tryPlan(ctx context.Context, p Plan) (*newCluster, doctor.Collected, error) {
	c, err := h.buildCluster(p)
	if err != nil {
		return nil, doctor.Collected{}, err
	}
	h.Progress("Checking this host.")
	seen, err := h.examine(ctx, func(staged layout) error { return h.writeCluster(staged, c) })
	return c, seen, err
}

// commit creates the stores and writes the new cluster's files. Files from an interrupted run are moved
// aside, since the operator may have replaced them.
func (h *Host) commit(ctx context.Context, c *newCluster, stores []config.Store, was pending, f *findings) error {
	l := h.layout()
	if l.hasRemovedMarker() || was.Command != "" || h.running(ctx, agentUnit) {
		if err := h.retireOldInstallation(ctx, l.file(caKeyFile)); err != nil {
			return err
		}
	} else if err := h.stopServices(ctx); err != nil { // A helper outlives its files.
		return err
	}
	record := pending{Cluster: c.cluster}
	if all := c.config.Heartbeat.Stores; len(all) > 0 {
		record.Store = all[0]
	}
	if err := l.writePending(record); err != nil {
		return err
	}
	for _, s := range stores {
		if err := h.createStore(ctx, f, s, c.cluster); err != nil {
			return err
		}
	}
	record.Command = "init"
	if err := l.writePending(record); err != nil {
		return err
	}
	if err := writeFile(l.file(caKeyFile), c.pki.CA.Key, 0o600); err != nil {
		return err
	}
	if err := pki.SaveSigner(c.pki.Signer, l.dataDir); err != nil {
		return err
	}
	return h.writeCluster(l, c)
}

func (h *Host) writeCluster(l layout, c *newCluster) error {
	if err := l.writeKeys(c.hostMaterial); err != nil {
		return err
	}
	if err := config.WriteCache(l.dataDir, c.cache); err != nil {
		return err
	}
	return writeFile(l.config, h.localConfig(l, c.hostMaterial), 0o644)
}

// How havend reports a device that refused the credentials, and one that did not answer.
const (
	failureAuth        = "auth"
	failureUnreachable = "unreachable"
)

// checkFirstHost checks what havend found with the new cluster's files.
func (f *findings) checkFirstHost(seen doctor.Collected) {
	facts := &seen.Facts[0]
	f.checkMachine(facts)
	for _, p := range facts.Config.Problems {
		f.failures = append(f.failures, Failure{"settings", p.At + ": " + p.What + "; " + p.Advice})
	}
	if why := watchdogProblem(facts.Watchdog); why != "" {
		f.fail(checkWatchdog, "%s; see docs/reference/watchdog.md", why)
	}
	f.virtualWatchdog(facts.Watchdog)
	if facts.Clock.Synchronised == haven.No {
		f.warn("The clock is not synchronised, so certificates may be rejected. Set up chrony or systemd-timesyncd.")
	}
	for _, host := range seen.Devices {
		for _, d := range host.Devices {
			switch {
			case d.NewPin != "":
				f.fail(checkBMC, "%s. No password was sent. Check the BMC's address and the pin", d.Detail)
			case d.Failed == failureAuth: // The usual advice needs a cluster.
				f.fail(checkBMC, "%s. Check the user name (--bmc-user) and the password (--bmc-password-file)", d.Detail)
			case d.Failed != "" && d.Advice == "":
				f.fail(checkBMC, "%s", d.Detail)
			case d.Failed != "":
				f.fail(checkBMC, "%s. %s", d.Detail, d.Advice)
			case d.Power == haven.PowerOff && !d.Storage:
				f.fail(checkBMC, "device %s reports that its host is off, so it belongs to another host", d.Device)
			}
		}
	}
}

// buildCluster makes the keys and the settings of a new cluster in memory, and validates them.
func (h *Host) buildCluster(p Plan) (c *newCluster, err error) {
	if p.Watchdog && !p.PatientWatchdog { // The fast timing depends on other settings, and the patient one fits all.
		patient := p
		patient.PatientWatchdog = true
		if c, err = h.buildCluster(patient); err != nil {
			return nil, err
		}
		p.leastSilence = c.config.LeastWatchdogSilence(doctor.FastTimeout)
	}
	c = &newCluster{}
	if c.id, err = h.name(p.Name); err != nil {
		return nil, err
	}
	if err := pki.CheckCluster(p.Cluster); err != nil {
		return nil, err
	}
	gossip := make([]byte, gossipKeySize)
	if _, err := rand.Read(gossip); err != nil {
		return nil, fmt.Errorf("cannot generate the gossip key: %w", err)
	}
	c.cluster, c.gossip, c.helperPassword = p.Cluster, []byte(base64.StdEncoding.EncodeToString(gossip)+"\n"), []byte(rand.Text()+"\n")
	c.cache = config.Cache{Version: 1, Seed: true}
	if c.cache.Settings, err = p.Settings(c.id); err != nil {
		return nil, err
	}
	local, err := config.ParseLocal(h.Config, h.localConfig(h.layout(), c.hostMaterial), h.ConfigOptions...)
	if err == nil {
		c.config, err = local.WithSettings(c.cache.Settings, c.cache.Version)
	}
	if err == nil {
		c.cache.Secrets, err = p.sealSecrets(c, gossip)
	}
	if err != nil {
		return nil, err
	}
	if refused := c.config.DisallowedPrograms(); len(refused) > 0 {
		return nil, fmt.Errorf("%s runs %s as root; allow it with --allow-program", refused[0].Key, strings.Join(refused[0].Argv, " "))
	}
	if ids := c.config.HostIDs(); len(ids) != 1 || c.config.Cluster != p.Cluster {
		return nil, errors.New("--set cannot rename the cluster or add hosts; add them with 'haven host add'")
	}
	c.pki, err = pki.NewCluster(p.Cluster, c.id, []netip.Addr{c.config.Hosts[c.id].Address})
	c.ca, c.cert, c.key = c.pki.CA.Cert, c.pki.Host.Cert, c.pki.Host.Key
	return c, err
}

const gossipKeySize = 32

// bmcSecret is the name of the BMC password among the cluster's secrets.
func bmcSecret() string { return config.SecretNameFor(bmcKey + ".password_file") }

// sealSecrets returns the secrets of a new cluster.
func (p Plan) sealSecrets(c *newCluster, gossip []byte) (map[string][]byte, error) {
	sealed := map[string][]byte{}
	for _, name := range c.cache.Settings.SecretNames() {
		if name != bmcSecret() || p.BMCPassword.Reveal() == "" {
			return nil, fmt.Errorf("there is no value for the secret %s; set it with 'haven config set' once the cluster runs", name)
		}
		err := c.config.CheckSecret(name, p.BMCPassword)
		if err == nil {
			sealed[name], err = config.SealSecret([][]byte{gossip}, name, p.BMCPassword)
		}
		if err != nil {
			return nil, fmt.Errorf("BMC password: %w", err)
		}
	}
	return sealed, nil
}

// Settings returns the first version of a new cluster's settings.
func (p Plan) Settings(id haven.HostID) (config.Settings, error) {
	pairs := [][2]string{
		{"cluster", p.Cluster},
		{"helper.username", "haven"},
		// These are not the keys' defaults, so that an upgrade sends no new power commands in an existing cluster.
		{"fencing.action", string(haven.ActionReboot)},
		{"response.shutdown.fence", "true"},
		// These are the defaults, which 'haven config show' would not list.
		{"response.shutdown.restart_after", "10m"},
		{"restart.start_guard", string(config.GuardEnforce)},
	}
	if p.BMC != "" {
		pairs = append(pairs, [][2]string{
			{"fencing.levels", "[[" + bmcDevice + "]]"}, {bmcKey + ".driver", p.defaultDriver()}, {bmcKey + ".password_file", config.SecretPrefix + bmcSecret()},
		}...)
	}
	if p.Store != "" {
		s, err := storeAt(p.Store)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, [2]string{"heartbeat.stores", fmt.Sprintf("[{name: %q, type: %s, path: %q}]", s.Name, s.Type, s.Path)})
	}
	s, err := set(config.Settings{}, pairs)
	if err != nil {
		return nil, err
	}
	return p.apply(s, id)
}

// apply sets the values that the operator gave, except for the store and the password.
func (p Plan) apply(s config.Settings, id haven.HostID) (config.Settings, error) {
	pairs := slices.DeleteFunc([][2]string{
		{config.HostKey(id, bmcKey+".address"), p.BMC}, {bmcKey + ".username", p.BMCUser}, {"fencing.action", p.Action},
	}, func(pair [2]string) bool { return pair[1] == "" })
	if p.BMCPin != "" {
		pairs = append(pairs, [2]string{config.HostKey(id, bmcKey+".driver"), "redfish"}, [2]string{config.HostKey(id, bmcKey+".redfish.pin"), p.BMCPin})
	}
	if p.Address.IsValid() {
		pairs = append(pairs, [2]string{config.HostKey(id, "address"), p.Address.String()})
	}
	if p.Lease {
		pairs = append(pairs, [2]string{config.LeaseKey, "true"})
	}
	if p.Watchdog {
		timing := doctor.FastWatchdog
		if p.PatientWatchdog {
			timing = doctor.PatientWatchdog
		}
		pairs = append(pairs, [2]string{"fencing", "{" + timing.Setting(p.leastSilence) + "}"})
	}
	for _, text := range p.Set {
		key, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fmt.Errorf("--set %s is not KEY=VALUE", text)
		}
		pairs = append(pairs, [2]string{key, value})
	}
	return set(s, pairs)
}

func set(s config.Settings, pairs [][2]string) (_ config.Settings, err error) {
	for _, pair := range pairs {
		if s, err = s.Set(pair[0], pair[1]); err != nil {
			return nil, err
		}
	}
	return s, nil
}
