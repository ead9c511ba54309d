package keyring

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// A key rotation has three steps, each completed on every host before the next: install the new key
// (it only decrypts), use it (it encrypts), and remove the old one. No host ever encrypts with a key
// that another lacks. The functions in this file are pure and look only at the keys that the hosts
// have, so any master can resume an interrupted rotation.

// requiredHosts returns the hosts that a change has to reach.
func requiredHosts(hosts []client.HostKeys) []client.HostKeys {
	return slices.DeleteFunc(slices.Clone(hosts), func(h client.HostKeys) bool { return h.Out != "" })
}

func keyOf(h client.HostKeys, fingerprint string) (client.GossipKey, bool) {
	i := slices.IndexFunc(h.Keys, func(k client.GossipKey) bool { return k.Fingerprint == fingerprint })
	if i < 0 {
		return client.GossipKey{}, false
	}
	return h.Keys[i], true
}

// hostsWithoutKey returns the hosts that do not have a key. fixed is true if any of them has a read-only key file.
func hostsWithoutKey(hosts []client.HostKeys, fingerprint string) (names []haven.HostID, fixed bool) {
	for _, h := range hosts {
		if _, has := keyOf(h, fingerprint); !has {
			names, fixed = append(names, h.Host), fixed || h.Fixed
		}
	}
	return names, fixed
}

// whyStepUnsafe returns why a step would cut hosts off from the others, or "" if it is safe.
func whyStepUnsafe(do, fingerprint string, hosts []client.HostKeys) string {
	hosts = requiredHosts(hosts)
	for _, h := range hosts {
		if h.Trouble != "" {
			return fmt.Sprintf("host %s: %s", h.Host, h.Trouble)
		}
	}
	if do == client.KeyStepAdd {
		return ""
	}
	without, _ := hostsWithoutKey(hosts, fingerprint)
	if len(without) == len(hosts) {
		return fmt.Sprintf("no host has key %s", fingerprint)
	}
	if do == client.KeyStepUse {
		if len(without) > 0 {
			return fmt.Sprintf("%s would lose contact with the other hosts: key %s is not installed there", plain.Join(without), fingerprint)
		}
		return ""
	}
	for _, h := range hosts {
		if k, _ := keyOf(h, fingerprint); k.Encrypts {
			return fmt.Sprintf("host %s encrypts with key %s: switch to another key first, with 'haven keys use'", h.Host, fingerprint)
		}
		if h.Begins == fingerprint {
			return fmt.Sprintf("host %s would encrypt with key %s after a restart: %s", h.Host, fingerprint, manualUpdateAdvice(h))
		}
	}
	return ""
}

// manualUpdateAdvice returns instructions for a key file that only an operator can change.
func manualUpdateAdvice(h client.HostKeys) string {
	return fmt.Sprintf("its keys are in a systemd credential (%s), which Haven cannot change; copy the key file from another host to it, and restart havend there", h.File)
}

// ringView is the union of all hosts' rings.
type ringView struct {
	primary   []string // fingerprints of the keys with which at least one host encrypts
	secondary []string // fingerprints of all other keys
	marks     map[string][]client.KeyMark
}

func viewRings(hosts []client.HostKeys) ringView {
	v := ringView{marks: map[string][]client.KeyMark{}}
	for _, h := range hosts {
		for _, k := range h.Keys {
			v.marks[k.Fingerprint] = append(v.marks[k.Fingerprint], k.Mark)
			if k.Encrypts && !slices.Contains(v.primary, k.Fingerprint) {
				v.primary = append(v.primary, k.Fingerprint)
			}
		}
	}
	for f := range v.marks {
		if !slices.Contains(v.primary, f) {
			v.secondary = append(v.secondary, f)
		}
	}
	slices.Sort(v.primary)
	slices.Sort(v.secondary)
	return v
}

func (v ringView) marked(fingerprint string, m client.KeyMark) bool {
	return slices.Contains(v.marks[fingerprint], m)
}

// NextStep returns the next step of a rotation, or why there is none.
func NextStep(all []client.HostKeys) client.KeyStep {
	hosts := requiredHosts(all)
	if why := whyStepUnsafe(client.KeyStepAdd, "", all); why != "" {
		return client.KeyStep{Why: why}
	}
	v := viewRings(hosts)
	if len(v.primary) > 1 {
		// Interrupted while hosts were switching: the key that some have replaced is the old one.
		v.primary = slices.DeleteFunc(v.primary, func(f string) bool { return v.marked(f, client.KeyReplaced) })
		if len(v.primary) != 1 {
			return client.KeyStep{Why: "hosts encrypt with different keys, and none is marked as replaced: choose one with 'haven keys use'"}
		}
		return allowedStep(client.KeyStepUse, v.primary[0], all)
	}
	if len(v.secondary) == 0 {
		return client.KeyStep{Do: client.KeyStepAdd}
	}
	for _, f := range v.secondary {
		if v.marked(f, client.KeyReplaced) {
			step := allowedStep(client.KeyStepRemove, f, all)
			step.Ends = step.Do != ""
			return step
		}
	}
	for _, f := range v.secondary {
		if !v.marked(f, client.KeyNew) {
			continue
		}
		without, fixed := hostsWithoutKey(hosts, f)
		switch {
		case len(without) == 0:
			return allowedStep(client.KeyStepUse, f, all)
		case fixed:
			return client.KeyStep{Why: fmt.Sprintf("key %s is not on %s: keys in a systemd credential must be changed by hand; copy the key file from another host to it, and restart havend there", f, plain.Join(without))}
		}
		// No host encrypts with it yet, so remove it and start over with a new key.
		return allowedStep(client.KeyStepRemove, f, all)
	}
	return client.KeyStep{Why: fmt.Sprintf("key %s was not installed by a rotation: run 'haven keys use %[1]s' or 'haven keys remove %[1]s'", v.secondary[0])}
}

func allowedStep(do, fingerprint string, hosts []client.HostKeys) client.KeyStep {
	if why := whyStepUnsafe(do, fingerprint, hosts); why != "" {
		return client.KeyStep{Why: why}
	}
	return client.KeyStep{Do: do, Fingerprint: fingerprint}
}
