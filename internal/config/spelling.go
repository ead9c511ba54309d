package config

import (
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// parseBool accepts the booleans of YAML 1.1 and of Ansible, in any case.
func parseBool(text string) (value, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "y", "on", "1":
		return true, true
	case "false", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

var wholeNumber = regexp.MustCompile(`^([+-]?\d+(?:_\d+)*)(?:\.00?)?$`)

// parseInt accepts 3, 3.0, 1_000 and 0x10. Leading zeros do not mean octal. It refuses
// 1.000 and 1,000, which are one or a thousand depending on the country.
func parseInt(text string) (int, bool) {
	text = strings.TrimSpace(text)
	if digits, ok := strings.CutPrefix(text, "0x"); ok {
		v, err := strconv.ParseUint(digits, 16, 31)
		return int(v), err == nil
	}
	m := wholeNumber.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	v, err := strconv.Atoi(strings.ReplaceAll(m[1], "_", ""))
	return v, err == nil
}

// parseFraction accepts 0.3 and 30%.
func parseFraction(text string) (float64, bool) {
	text, percent := strings.CutSuffix(strings.TrimSpace(text), "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if percent {
		v /= 100
	}
	return v, err == nil
}

var durationPart = regexp.MustCompile(`^(\d+(?:\.\d+)?)\s*([a-zA-Z]+)\s*`)

// parseDuration accepts Go's durations and the unit names of systemd, such as 5min and "1h 30m".
func parseDuration(text string) (time.Duration, bool) {
	text = strings.TrimSpace(text)
	if v, err := time.ParseDuration(text); err == nil || text == "" {
		return v, err == nil
	}
	var sum float64
	for text != "" {
		m := durationPart.FindStringSubmatch(text)
		if m == nil {
			return 0, false
		}
		n, err := strconv.ParseFloat(m[1], 64)
		unit := durationUnit(m[2])
		if err != nil || unit == 0 {
			return 0, false
		}
		sum += n * float64(unit)
		text = text[len(m[0]):]
	}
	return time.Duration(math.Round(min(sum, 1<<62))), true
}

// durationUnit returns the length of a unit, or 0 if it is unknown. It rejects "M", which systemd
// reads as months.
func durationUnit(name string) time.Duration {
	if name == "M" {
		return 0
	}
	switch strings.ToLower(name) {
	case "ms", "msec", "msecs", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}

// durationFault says why a text is not a duration.
func durationFault(text string) string {
	switch {
	case strings.HasSuffix(text, "M"):
		return "is ambiguous: M can mean minutes or months"
	case strings.Contains(text, ":"):
		return "is ambiguous: a colon can separate hours and minutes, or minutes and seconds"
	case strings.Contains(text, ","):
		return "is ambiguous: a comma can mark decimals or thousands"
	}
	return "is not a duration"
}

// matchWord finds the allowed word that a text means, ignoring case, hyphens and underscores.
func matchWord[T ~string](text string, allowed []T) (T, bool) {
	bare := func(s string) string {
		return strings.Map(func(r rune) rune {
			if r == '-' || r == '_' || r == ' ' {
				return -1
			}
			return r
		}, strings.ToLower(s))
	}
	text = bare(text)
	synonym := map[string]string{"warning": "warn", "warn": "warning", "err": "error", "crit": "critical", "2c": "v2c", "3": "v3"}[text]
	i := slices.IndexFunc(allowed, func(w T) bool { return bare(string(w)) == text || string(w) == synonym })
	if i < 0 {
		return "", false
	}
	return allowed[i], true
}

// rewrittenWord returns "off" for false and "on" for true, undoing what YAML 1.1 tools do to these
// words. It returns "" for any other text.
func rewrittenWord(text string) string {
	return map[string]string{"false": "off", "true": "on"}[strings.ToLower(text)]
}

// foldKey returns a key as the schema spells it: in lower case, with underscores.
func foldKey(key string) string { return strings.ReplaceAll(strings.ToLower(key), "-", "_") }

// ParseAddress reads an IP address. It also accepts [fd00::11], and 10.0.0.11/24 as "ip address" prints it.
// The address of a whole network is refused.
func ParseAddress(text string) (netip.Addr, error) {
	text = strings.TrimSpace(text)
	if p, err := netip.ParsePrefix(text); err == nil && (p.IsSingleIP() || p != p.Masked()) {
		return p.Addr(), nil
	}
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	return netip.ParseAddr(text)
}

// pastedCharacter names a character in the text that comes from a word processor or a web
// page and looks like an ordinary one. It returns "" if there is none.
func pastedCharacter(text string) string {
	for _, r := range text {
		switch r {
		case '\u00a0', '\u202f':
			return "a no-break space"
		case '\u200b', '\ufeff':
			return "an invisible character"
		case '“', '”', '„', '‘', '’':
			return "a typographic quote"
		case '–', '—', '\u2011', '\u2212':
			return "a typographic dash"
		}
	}
	return ""
}
