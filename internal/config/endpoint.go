package config

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// Target is the device's address or DNS name, as a fence program gets it. It is empty
// if the device has neither.
func (v Device) Target() string {
	if v.Address.IsValid() {
		return v.Address.String()
	}
	return v.Hostname
}

// withValue returns a copy of a scalar with another text.
func withValue(n *yaml.Node, text string) *yaml.Node {
	other := *n
	other.Value = text
	return &other
}

// cutPort splits HOST:PORT and stores the port in dst, as if the sibling key "port" had set it. It
// returns the host, or false after reporting a conflict with that key.
func (d *decoder) cutPort(path string, n *yaml.Node, text string, dst *int) (string, bool) {
	host, digits, err := net.SplitHostPort(text)
	number, bad := strconv.ParseUint(digits, 10, 16)
	if err != nil || bad != nil || number == 0 || host == "" {
		return text, true
	}
	key := path[:strings.LastIndexByte(path, '.')] + ".port"
	if other, given := d.ports[key]; !given {
		d.src.positions[key] = pos{n.Line, n.Column}
	} else if v, _ := parseInt(other.Value); v != int(number) {
		place := fmt.Sprintf("line %d", other.Line)
		if other.Line >= settingsLine {
			place = key
		}
		d.reject(n, path, fmt.Sprintf("names port %d, but %s names another", number, place), "keep one of the two")
		return "", false
	}
	*dst = int(number)
	return host, true
}

// server declares a key for a DNS name or an IP address, with an optional port.
func server(key string, dst *string, port *int, doc string) field {
	f := nameOrAddress(key, dst, doc)
	setBase := f.set
	f.limits = "with or without :PORT"
	f.set = func(d *decoder, path string, n *yaml.Node) {
		if host, ok := d.cutPort(path, n, n.Value, port); ok {
			setBase(d, path, withValue(n, host))
		}
	}
	return f
}

// addressForm records how a device's address was written, because not every driver allows every form.
type addressForm struct{ url, port bool }

// deviceAddress declares a key for an IP address, ADDRESS:PORT, an https URL or a DNS name. The driver
// may be set in another section, so deviceAddresses checks later that it supports the form.
func deviceAddress(v *Device, doc string) field {
	f := address("address", &v.Address, doc)
	setBase := f.set
	f.limits = "IPv4 or IPv6, with or without :PORT; https://ADDRESS with driver redfish; a DNS name with driver command"
	f.set = func(d *decoder, path string, n *yaml.Node) {
		text, ok := d.scalar(path, n)
		if !ok {
			return
		}
		v.Hostname, v.form = "", addressForm{url: strings.Contains(text, "://")}
		if v.form.url {
			u, err := url.Parse(text)
			if err != nil || u.Scheme != "https" || u.User != nil || u.RawQuery != "" || !slices.Contains([]string{"", "/redfish/v1"}, strings.TrimSuffix(u.Path, "/")) {
				d.reject(n, path, "is a URL with more than https:// and an address", "write https://ADDRESS; the account belongs in username and password_file, a system's path in redfish.system")
				return
			}
			text = u.Host
		}
		host, ok := d.cutPort(path, n, text, &v.Port)
		if !ok {
			return
		}
		if v.form.port = host != text; isDNSName(host) {
			v.Address, v.Hostname = Device{}.Address, strings.ToLower(host)
			return
		}
		setBase(d, path, withValue(n, host))
	}
	return f
}

// isDNSName reports whether text is a DNS name. A numeric last label indicates a mistyped IP address.
func isDNSName(text string) bool {
	last := text[strings.LastIndexByte(text, '.')+1:]
	return len(text) <= 253 && dnsNamePattern.MatchString(text) && strings.Trim(last, "0123456789") != ""
}

// deviceAddresses checks that each address is written in a form that its driver can use.
func (k *checker) deviceAddresses() {
	reported := map[pos]bool{}
	for _, id := range k.c.Hypervisors() {
		devices := k.c.Hosts[id].Fencing.Devices
		for _, n := range sortedKeys(devices) {
			v, key := devices[n], deviceKey(id, n)+".address"
			if !k.isSet(key) {
				key = "fencing.devices." + n + ".address"
			}
			if message, advice := v.addressFault(); message != "" && !reported[k.src.positionOf(key)] {
				reported[k.src.positionOf(key)] = true
				k.reject(message, advice, key)
			}
		}
	}
}

func (v Device) addressFault() (message, advice string) {
	switch {
	case v.Driver == "":
	case v.Hostname != "" && v.Driver != "command":
		return "is not an IP address", "write the BMC's IP address: driver " + v.Driver + " looks up no names, so that fencing works while DNS is down"
	case v.form.url && v.Driver != "redfish":
		return "is a URL, but the driver is " + v.Driver, "write the address alone, or use driver redfish"
	case v.form.port && v.Driver == "command":
		return "has a port, which driver command does not pass on", "write the address alone, and the port in command.options (ipport) or command.arguments"
	}
	return "", ""
}

// warnLoopback warns of a loopback address among real ones. Debian maps the host name to
// 127.0.1.1, so templates that resolve the name produce it.
func (k *checker) warnLoopback() {
	ids := k.c.HostIDs()
	if !slices.ContainsFunc(ids, func(id haven.HostID) bool { return k.c.Hosts[id].Address.IsGlobalUnicast() }) {
		return
	}
	for _, id := range ids {
		if a := k.c.Hosts[id].Address; a.IsLoopback() {
			k.warn(fmt.Sprintf("%s is a loopback address: the other hosts cannot reach %s there", a, id),
				"write the host's address on the management network, not the one that /etc/hosts has for its name", fmt.Sprintf("hosts.%s.address", id))
		}
	}
}

// FindHost returns the configured host that a host name means. The name may be fully
// qualified where the file has the short name, or the other way round.
func (c *Config) FindHost(name string) (haven.HostID, error) {
	name = strings.TrimSuffix(strings.ToLower(name), ".")
	if _, ok := c.Hosts[haven.HostID(name)]; ok {
		return haven.HostID(name), nil
	}
	found := slices.DeleteFunc(c.HostIDs(), func(id haven.HostID) bool {
		return !strings.HasPrefix(name, string(id)+".") && !strings.HasPrefix(string(id), name+".")
	})
	switch len(found) {
	case 0:
		return "", fmt.Errorf("host %q is not in the hosts section of the configuration; add it, or give its name there with --host", name)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("host name %q matches several hosts of the configuration (%s); choose one with --host", name, joinWords(found))
}
