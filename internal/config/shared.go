package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// SectionFingerprints returns a fingerprint of each section that must be the same on all hosts, by section name. A
// default gives the same fingerprint as setting that value. Local keys are excluded.
func (c *Config) SectionFingerprints() map[string]string {
	c = c.Configured()
	gossip, api, helper := c.Gossip, c.API, c.Helper
	gossip.KeyFile = ""
	api.CAFile, api.CertFile, api.KeyFile, api.Socket = "", "", "", ""
	helper.CertFile, helper.KeyFile, helper.PasswordFile = "", "", ""
	expect := cmp.Or(c.BootstrapExpect, c.Majority()) // The fingerprint of an unset key must not change in an upgrade.
	all := map[string]string{}
	for name, part := range map[string]any{
		"cluster": []any{c.Cluster, expect, c.FenceWithoutStore}, "gossip": gossip, "api": api, "raft": c.Raft, "helper": helper,
		"heartbeat": c.Heartbeat, "detection": c.Detection, "fencing": c.Fencing, "restart": c.Restart.fingerprinted(), "migration": c.Migration.fingerprinted(),
		"response": c.Response, "holds": c.Holds, "notify": c.Notify, "hosts": c.Hosts, "lock_release": c.LockRelease,
		"platform": c.Platform,
	} {
		if name == "platform" && c.Platform.Type == "" {
			continue // The former version leaves it out too.
		}
		data, err := json.Marshal(part)
		if err != nil {
			panic(err) // The sections have only types that always marshal.
		}
		sum := sha256.Sum256(data)
		all[name] = hex.EncodeToString(sum[:8])
	}
	return all
}

// Fingerprint combines the fingerprints of SectionFingerprints into one.
func (c *Config) Fingerprint() string {
	sum := sha256.Sum256(fmt.Append(nil, c.SectionFingerprints())) // Maps are printed in key order.
	return hex.EncodeToString(sum[:8])
}

// File is the path that the configuration was read from, as it was given.
func (c *Config) File() string {
	if c.src == nil {
		return ""
	}
	return c.src.name
}
