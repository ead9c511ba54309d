package config

import (
	"path"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// The default port and timeout of a device with driver redfish.
const (
	redfishPort    = 443
	redfishTimeout = 15 * time.Second
)

// driverDefaults applies the defaults that depend on a device's driver. It runs after decoding,
// because the driver may be set in either the cluster's section or the host's.
func (k *checker) driverDefaults() {
	set := func(devices map[string]Device, keys func(n string) []string) {
		for _, n := range sortedKeys(devices) {
			v, port, timeout := devices[n], false, false
			for _, key := range keys(n) {
				port = port || k.isSet(key+".port")
				timeout = timeout || k.isSet(key+".timeout")
			}
			if v.Driver == "ceph" && !timeout {
				v.Timeout = cephTimeout
				devices[n] = v
			}
			if v.Driver != "redfish" {
				continue
			}
			if !port {
				v.Port = redfishPort
			}
			if !timeout {
				v.Timeout = redfishTimeout
			}
			devices[n] = v
		}
	}
	set(k.c.Fencing.Devices, func(n string) []string { return []string{"fencing.devices." + n} })
	for id, h := range k.c.Hosts {
		set(h.Fencing.Devices, func(n string) []string { return []string{"fencing.devices." + n, deviceKey(id, n)} })
	}
}

// bmcSystem is the system that a host is configured to use on a BMC, which may manage several.
type bmcSystem struct {
	host   haven.HostID
	system string
}

// same reports whether two hosts refer to the same machine. An empty system implies that the BMC
// manages only one.
func (s bmcSystem) same(o bmcSystem) bool {
	return s.system == o.system || s.system == "" || o.system == ""
}

// system returns the Redfish system path, which distinguishes hosts that share a BMC address.
func (v Device) system() string {
	if v.Driver != "redfish" {
		return ""
	}
	return strings.TrimSuffix(v.Redfish.System, "/")
}

// resource declares a key for the path of a Redfish resource.
func resource(key string, dst *string, doc string) field {
	const below = "/redfish/v1/"
	return field{
		name: key, kind: "Redfish path", limits: "below " + below, defaultText: *dst, doc: doc,
		set: func(d *decoder, at string, n *yaml.Node) {
			text, ok := d.scalar(at, n)
			if !ok {
				return
			}
			odd := strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("?#%", r) })
			if odd || len(text) > 512 || !strings.HasPrefix(text, below) || path.Clean(text) != strings.TrimSuffix(text, "/") {
				d.reject(n, at, "is not the path of a Redfish resource", "write it as "+below+"Systems/1; the BMC lists them at "+below+"Systems")
				return
			}
			*dst = text
		},
	}
}

var hexPattern = regexp.MustCompile(`^[0-9a-fA-F]+$`)

// fingerprint declares a key for a hexadecimal SHA-256 digest, with or without colons.
func fingerprint(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "SHA-256", limits: "64 hexadecimal digits", defaultText: *dst, doc: doc,
		set: func(d *decoder, at string, n *yaml.Node) {
			text, ok := d.scalar(at, n)
			if !ok {
				return
			}
			digits := strings.ToLower(strings.ReplaceAll(text, ":", ""))
			if len(digits) != 64 || !hexPattern.MatchString(digits) {
				d.reject(n, at, "is not a SHA-256", "write its 64 hexadecimal digits, in quotes; docs/recipes/bmcs.md shows how to get them")
				return
			}
			*dst = digits
		},
	}
}
