package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

var namePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]*[a-z0-9])?$`)

func isName(s string) bool { return len(s) <= 63 && namePattern.MatchString(s) }

const nameLimits = "1 to 63 of a-z, 0-9, '.', '_' and '-', starting and ending with a letter or digit"

func checkName(s string) error {
	if !isName(s) {
		return fmt.Errorf("%q is not a valid name: use %s", s, nameLimits)
	}
	return nil
}

func name(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "name", limits: "1 to 63 characters", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			if text = strings.ToLower(text); !isName(text) {
				d.reject(n, path, "is not a valid name", "use "+nameLimits)
				return
			}
			*dst = text
		},
	}
}

// clusterName declares a key for a name that is also a valid host name, which internal/pki requires
// for the hosts' certificates.
func clusterName(key string, dst *string, doc string) field {
	f := name(key, dst, doc)
	setBase := f.set
	f.set = func(d *decoder, path string, n *yaml.Node) {
		text := strings.ToLower(strings.TrimSpace(n.Value))
		if _, err := haven.ParseHostID(text); err != nil && isName(text) {
			d.reject(n, path, "is not a valid name for a certificate", "use 1 to 63 of a-z, 0-9, '.' and '-', starting and ending with a letter or digit, the same as in the hosts' certificates")
			return
		}
		setBase(d, path, n)
	}
	return f
}

var userPattern = regexp.MustCompile(`^[!-~]+$`)

func username(dst *string, doc string) field {
	return field{
		name: "username", kind: "text", limits: "1 to 64 visible ASCII characters", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			if len(text) > 64 || !userPattern.MatchString(text) || strings.Contains(text, ":") {
				d.reject(n, path, "is not a valid user name", "use 1 to 64 visible ASCII characters without a colon")
				return
			}
			*dst = text
		},
	}
}

// file declares a key for an absolute path. Messages never quote the value, because it could be a
// secret that was entered in place of its file's path.
func file(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "path", limits: "absolute, at most 4095 bytes", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			advice := "write the full path, starting with /"
			if strings.Contains(key, "password") || strings.Contains(key, "key") {
				advice = "put the secret into a file that only root can read and write the file's path here, starting with /"
			}
			switch {
			case !filepath.IsAbs(text):
				d.reject(n, path, "is not an absolute path", advice)
			case len(text) > 4095 || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' }):
				d.reject(n, path, "is not a valid path", "use at most 4095 bytes and no control characters")
			default:
				*dst = filepath.Clean(text)
			}
		},
	}
}

// maxSocket is the longest path of a Unix socket: 108 bytes, less the terminating NUL.
const maxSocket = 107

// socket declares a key for the path of a Unix socket.
func socket(key string, dst *string, doc string) field {
	f := file(key, dst, doc)
	setBase := f.set
	f.limits = fmt.Sprintf("absolute, at most %d bytes", maxSocket)
	f.set = func(d *decoder, path string, n *yaml.Node) {
		if filepath.IsAbs(n.Value) && len(filepath.Clean(n.Value)) > maxSocket {
			d.reject(n, path, fmt.Sprintf("is longer than the %d bytes that a socket path allows", maxSocket), "choose a shorter path, such as one in /run")
			return
		}
		setBase(d, path, n)
	}
	return f
}

// secretFile declares a key for a file of which only the content matters. It therefore also accepts
// credential:NAME and, in the cluster's settings, secret:NAME.
func secretFile(key string, dst *string, doc string) field {
	f := file(key, dst, doc)
	setBase := f.set
	f.kind, f.limits = kindSecretFile, "absolute, at most 4095 bytes; or "+credentialPrefix+"NAME"
	f.set = func(d *decoder, path string, n *yaml.Node) {
		if d.namedSecret(path, n, dst) {
			return
		}
		name, ok := strings.CutPrefix(n.Value, credentialPrefix)
		if n.Kind != yaml.ScalarNode || !ok {
			setBase(d, path, n)
			return
		}
		if _, ok := d.scalar(path, n); !ok {
			return
		}
		if len(name) > 255 || !credentialName.MatchString(name) || name == "." || name == ".." {
			d.reject(n, path, "is not a valid credential name", "use 1 to 255 of a-z, A-Z, 0-9, '.', '_' and '-', as in LoadCredential= of the unit")
			return
		}
		*dst = credentialPrefix + name
		if d.credentials != "" {
			*dst = filepath.Join(d.credentials, name)
		}
	}
	return f
}

func address(key string, dst *netip.Addr, doc string) field {
	return field{
		name: key, kind: "IP address", limits: "IPv4 or IPv6, no names", doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			a, err := ParseAddress(text)
			switch {
			case err != nil || a.Zone() != "":
				d.reject(n, path, "is not an IP address", "write the address itself, such as 10.0.0.11 or fd00::11, without port, interface or leading zeros; names are not resolved, because DNS may be down during a failure")
			case a.IsUnspecified() || a.IsMulticast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
				d.reject(n, path, text+" is not the address of one machine", "write the machine's own address")
			case a.Unmap().Is6() && a.IsLinkLocalUnicast():
				d.reject(n, path, text+" is a link-local address, which cannot be reached without naming an interface", "write an address that is the same from everywhere, such as fd00::11")
			default:
				*dst = a.Unmap()
			}
		},
	}
}

// addresses declares a key for a list of distinct IP addresses.
func addresses(key string, dst *[]netip.Addr, most int, doc string) field {
	const advice = "write a list of addresses: [10.0.0.1, 10.0.0.2]"
	return field{
		name: key, mayBeEmpty: true, kind: "list of IP addresses", limits: fmt.Sprintf("at most %d, no names", most), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if all := strings.Fields(strings.ReplaceAll(n.Value, ",", " ")); len(all) > 1 {
				n = asList(n, len(all), func(i int) string { return all[i] })
			}
			if n = oneOrList(n); !d.isKind(path, n, yaml.SequenceNode, "a list of addresses", advice) {
				return
			}
			if len(n.Content) > most {
				d.reject(n, path, fmt.Sprintf("has %d entries", len(n.Content)), fmt.Sprintf("keep at most %d", most))
				return
			}
			var all []netip.Addr
			for i, item := range n.Content {
				var addr netip.Addr
				at := fmt.Sprintf("%s.%d", path, i)
				d.src.positions[at] = pos{item.Line, item.Column}
				address(key, &addr, doc).set(d, at, item)
				switch {
				case !addr.IsValid(): // The problem is already reported.
				case slices.Contains(all, addr):
					d.reject(item, at, addr.String()+" is in the list twice", "name each address once")
				default:
					all = append(all, addr)
				}
			}
			*dst = all
		},
	}
}

// isLine reports whether text has at most 1000 characters and no ASCII control characters. A regular
// expression with that repeat count would take a megabyte in each process.
func isLine(text string) bool {
	return utf8.RuneCountInString(text) <= 1000 && !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f })
}

const lineLimits = "one line of at most 1000 characters"

// line declares a key for one non-empty line of text.
func line(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "text", limits: lineLimits, defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if text, ok := d.scalar(path, n); !ok {
				return
			} else if !isLine(text) {
				d.reject(n, path, "is not one line of text", "use "+lineLimits)
			} else {
				*dst = text
			}
		},
	}
}

// lineOrNone is like line, but also accepts a quoted "" to clear the default.
func lineOrNone(key string, dst *string, doc string) field {
	f := line(key, dst, doc)
	setBase := f.set
	f.limits += `, or ""`
	f.set = func(d *decoder, path string, n *yaml.Node) {
		if n.Kind == yaml.ScalarNode && n.Value == "" && quoted(n) && n.Style&yaml.TaggedStyle == 0 {
			*dst = ""
			return
		}
		setBase(d, path, n)
	}
	return f
}

// texts declares a key for a list of single-line strings.
func texts(key string, dst *[]string, most int, doc string) field {
	return field{
		name: key, kind: "list of texts", limits: fmt.Sprintf("at most %d, each %s", most, lineLimits), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if !d.isKind(path, n, yaml.SequenceNode, "a list of texts", "write it as [one, two]") {
				return
			}
			if len(n.Content) > most {
				d.reject(n, path, fmt.Sprintf("has %d entries", len(n.Content)), fmt.Sprintf("keep at most %d", most))
				return
			}
			all := make([]string, len(n.Content))
			for i, item := range n.Content {
				at := fmt.Sprintf("%s.%d", path, i)
				d.src.positions[at] = pos{item.Line, item.Column}
				line(key, &all[i], doc).set(d, at, item)
			}
			*dst = all
		},
	}
}

// textTable declares a section that maps names of the operator's choice to single-line strings.
func textTable(key string, dst *map[string]string, doc string) field {
	return field{
		name: key, kind: "section of texts", limits: "each " + lineLimits, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			all := map[string]string{}
			d.mapping(path, n, strings.Clone, func(k, v *yaml.Node) {
				var text string
				line(k.Value, &text, doc).set(d, path+"."+k.Value, v)
				all[k.Value] = text
			})
			*dst = all
		},
	}
}

// levels declares a key for the fencing levels: a list of lists of device names.
func levels(key string, dst *[][]string, doc string) field {
	const advice = "write a list of levels, each a list of device names: [[bmc]] or [[psu-a, psu-b], [bmc]]"
	return field{
		name: key, kind: "list of lists of names", limits: "at most 4 levels of 4 devices", doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if n.Kind == yaml.ScalarNode {
				n = oneOrList(n)
			}
			if !d.isKind(path, n, yaml.SequenceNode, "a list of levels", advice) {
				return
			}
			var all [][]string
			seen := map[string]bool{}
			for _, level := range n.Content {
				if level.Kind == yaml.ScalarNode && len(n.Content) > 1 {
					d.reject(level, path, "is ambiguous: the devices can be one level, or one level each", "write [[a, b]] if all must be off together, or [[a], [b]] to try one after the other")
					return
				}
				if level.Kind == yaml.ScalarNode {
					level = oneOrList(level)
				}
				if !d.isKind(path, level, yaml.SequenceNode, "a level, that is, a list of device names", advice) {
					return
				}
				var names []string
				for _, item := range level.Content {
					text, ok := d.scalar(path, item)
					if !ok {
						return
					}
					if seen[strings.ToLower(text)] {
						d.reject(item, path, fmt.Sprintf("device %q appears twice in the levels", text), "name each device once")
						return
					}
					seen[strings.ToLower(text)] = true
					names = append(names, text)
				}
				if len(names) == 0 || len(names) > 4 {
					d.reject(level, path, "a level has 1 to 4 devices", advice)
					return
				}
				all = append(all, names)
			}
			if len(all) > 4 {
				d.reject(n, path, "has more than 4 levels", "remove some")
				return
			}
			*dst = all
		},
	}
}

// lowerLevels returns a copy of levels with the device names in lower case, as in the device table.
func lowerLevels(levels [][]string) [][]string {
	levels = slices.Clone(levels)
	for i, level := range levels {
		levels[i] = make([]string, len(level))
		for j, name := range level {
			levels[i][j] = strings.ToLower(name)
		}
	}
	return levels
}
