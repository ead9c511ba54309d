// Package wording finds what must not appear in a message for operators.
package wording

import "regexp"

// private lists terms that only Haven's source uses, phrases of stored text, and what Go prints for
// machines: durations, error chains and formatting mistakes.
var private = regexp.MustCompile(`(?i)(?:^|[^\w/'".=-])(` +
	`beats?|told(?: by| of)|tells|deeds?|acts?|no word|own word|its word|word from|judg(?:e|es|ed|ement)|treat(?:s|ed|ment)?|remed(?:y|ies)|ladder|rungs?|climbs?|` +
	`stands|stood|shows? (?:no )?life|signs? of life|last life|lives|lived|promised?s?|vouch\w*|octets?|boards?|wish(?:es)?|reign|mastery|` +
	`passengers?|dogs?|pulse|VM manager|errands?|brakes?|strangers?|farewell|anew|mend(?:s|ed)?|old rest|founded|` +
	`proved (?:dead|off|gone)|on every path|fell from health|say so|released (?:when|by)|held, [a-z-]+:|no longer held|power-downs?|any more|` +
	`power commands in|time is up|rejected by the ledger|deadline exceeded|context canceled|` +
	`\d+\.\d+m?s|\d+m\d+s|\d+h\d+m\d+s|1 (?:VMs|hosts|times|guests|starts|disks|copies)` +
	`)(?:$|[^\w-])|(\(s\)|%!)`)

// Private returns the first private term, raw duration or wrong plural in text, or "" if there is none.
func Private(text string) string {
	if m := private.FindStringSubmatch(text); m != nil {
		return m[1] + m[2]
	}
	return ""
}
