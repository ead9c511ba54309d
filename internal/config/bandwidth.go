package config

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

const (
	kindBandwidth   = "bandwidth"
	minBandwidth    = 1e6 / 8
	maxBandwidth    = 1e12 / 8
	bandwidthLimits = "1Mbit/s to 1000Gbit/s, or 0"
)

var bandwidthPattern = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?(?:((?i:[kmg]i?))?((?i:bits?)|b|B)((?i:/s|ps))?)?$`)

// parseBandwidth returns bytes a second. A bare number is in MiB/s, as for virsh.
func parseBandwidth(text string) (float64, bool) {
	m := bandwidthPattern.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	v, err := strconv.ParseFloat(m[1], 64)
	prefix, unit := strings.ToLower(m[2]), m[3]
	allLowerCase := unit == "b" && m[2] == prefix
	meansBytes := unit == "B" || (allLowerCase && strings.HasSuffix(prefix, "i")) // "mib" is MiB
	switch {
	case unit == "":
		prefix = "mi"
	case meansBytes:
	case allLowerCase && !strings.EqualFold(m[4], "ps"): // "mb/s" may mean bits or bytes
		return 0, false
	default:
		v /= 8
	}
	v *= map[string]float64{"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30}[prefix]
	if v > 0 {
		v = max(1, math.Round(v)) // 0 would mean no limit.
	}
	return v, err == nil
}

func formatBandwidth(v float64) string {
	switch {
	case v == 0:
		return "0"
	case math.Mod(v, 1<<20) == 0:
		return fmt.Sprintf("%.0fMiB/s", v/(1<<20))
	}
	return strconv.FormatFloat(v*8/1e6, 'f', -1, 64) + "Mbit/s"
}

func bandwidth(key string, dst *int64, doc string) field {
	return field{
		name: key, kind: kindBandwidth, limits: bandwidthLimits, defaultText: formatBandwidth(float64(*dst)), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			switch v, ok := parseBandwidth(text); {
			case !ok:
				d.reject(n, path, fmt.Sprintf("%q is not a bandwidth", text), "write a number with a unit of bytes or bits, such as 100MiB/s or 2.5Gbit/s, or 0 for no limit")
			case v != 0 && (v < minBandwidth || v > maxBandwidth):
				d.reject(n, path, text+" is out of range", "choose from "+bandwidthLimits+"; a number without a unit is in MiB/s")
			default:
				*dst = int64(v)
			}
		},
	}
}
