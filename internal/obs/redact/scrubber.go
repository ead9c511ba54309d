package redact

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Scrubber removes secrets from large amounts of text. It finds known secrets in all their Forms, and
// others by their shape. It is not safe for concurrent use.
type Scrubber struct {
	known  *strings.Replacer
	key    *regexp.Regexp
	shapes []*regexp.Regexp
	// harmless has JSON strings that needed no change. Recordings repeat theirs many times.
	harmless map[string]bool
}

// Limits of Scrubber.harmless.
const maxHarmless, maxHarmlessBytes = 10000, 512

// privateKey matches a key in PEM, which may span lines.
const privateKey = `(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(?:.*?-----END [A-Z ]*PRIVATE KEY-----|[^\n]*)`

// shapes returns the patterns of secrets within a line. The first group of each is kept.
func shapes() []string {
	const (
		label = `(?i:passw(?:or)?d|passphrase|secret|token|community|api_?key|signature)`
		value = `(?:\\*'[^'\n]*'|\\+"[^"\n]*"|"(?:\\.|[^"\\\n])*"|[^\s"]+)`
	)
	return []string{
		`(haven_)[a-z2-7]{52}`,             // an API token
		`(havenjoin\d+_)[\w-]+`,            // a join token
		`(haven\.kdump=)[\w.:-]+`,          // a crash kernel's token
		`(#login=)[\w-]+`,                  // a link to the dashboard
		`(__Host-haven=)[\w-]+`,            // its cookie
		`(B(?:earer|asic) )[\w+/=.~-]{8,}`, // an Authorization header
		`(://[^\s/:@]*:)[^\s/@]+@`,         // a password in a URL
		`(cookie name=[^>\n]*>)[^<\n]+`,    // a network disk's cookie in domain XML
		`()AQ[A-Za-z0-9+/]{36}==`,          // a Ceph key of the type aes
		`()Ag[A-Za-z0-9+/]{57}=`,           // and of the type aes256k
		`()H4sI[\w+/=-]+`,                  // gzip in base64, as the ledger stores definitions
		`()1f8b08[0-9a-f]{60,}`,            // gzip in hexadecimal digits
		// QEMU's errors quote arguments of -object secret, -fw_cfg and -smbios, which may hold a guest's secrets.
		`(,(?:data|string|value)=|"data\\*":).*`,
		`(--` + label + ` )` + value,
		`(` + label + `(?:=|: |\\*": ?))` + value,
	}
}

// NewScrubber returns a Scrubber that knows these secrets.
func NewScrubber(secrets ...string) *Scrubber {
	var forms []string
	for _, secret := range secrets {
		for _, f := range Forms(secret) {
			// The log quotes an error's text, in which the secret may be escaped already.
			forms = append(forms, f, trimQuotes(strconv.Quote(f)), inJSON(f, true))
		}
	}
	slices.SortFunc(forms, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	var pairs []string
	for _, f := range slices.Compact(forms) {
		pairs = append(pairs, f, Placeholder)
	}
	s := &Scrubber{known: strings.NewReplacer(pairs...), key: regexp.MustCompile(privateKey), harmless: map[string]bool{}}
	for _, shape := range shapes() {
		s.shapes = append(s.shapes, regexp.MustCompile(shape))
	}
	return s
}

// Text returns text without secrets.
func (s *Scrubber) Text(text string) string {
	var out strings.Builder
	for line := range strings.Lines(s.key.ReplaceAllLiteralString(text, Placeholder)) {
		out.WriteString(s.line(line))
	}
	return out.String()
}

// line removes the secrets of one line. Known secrets and shapes can overlap: the password "haven"
// is part of each token's prefix, and a shape ends at a space within a password. Removing one would
// hide the other, so a line with both is cut at the first.
func (s *Scrubber) line(line string) string {
	byValue, byShape := s.known.Replace(line), withoutEncodedData(line)
	for _, shape := range s.shapes {
		byShape = shape.ReplaceAllString(byShape, "${1}"+Placeholder)
	}
	switch {
	case byShape == line || byShape == byValue:
		return byValue
	case byValue == line:
		return byShape
	}
	first := min(strings.Index(byValue, Placeholder), strings.Index(byShape, Placeholder))
	return line[:first] + Placeholder + line[len(strings.TrimSuffix(line, "\n")):]
}

// minEncoded is the length from which base64 or hexadecimal digits count as data. Checksums are shorter.
const minEncoded = 100

// withoutEncodedData removes encoded data, which could be anything, such as a TPM's state.
func withoutEncodedData(line string) string {
	notBase64 := func(r rune) bool { return !isAlphanumeric(r) && r != '+' && r != '/' }
	for word := range strings.FieldsFuncSeq(line, notBase64) {
		if len(word) >= minEncoded {
			line = strings.Replace(line, word, Placeholder, 1)
		}
	}
	return line
}

// JSON removes the secrets from the string values of a document. Numbers and field names stay, so that
// programs can still read it. Invalid JSON is treated as text.
func (s *Scrubber) JSON(doc []byte) []byte {
	if !json.Valid(doc) {
		return []byte(s.Text(string(doc)))
	}
	out := make([]byte, 0, len(doc))
	for {
		start := bytes.IndexByte(doc, '"')
		if start < 0 {
			return append(out, doc...)
		}
		end := start + 1
		for ; doc[end] != '"'; end++ {
			if doc[end] == '\\' {
				end++
			}
		}
		literal, rest := doc[start:end+1], doc[end+1:]
		if !bytes.HasPrefix(rest, []byte(":")) {
			literal = s.literal(literal)
		}
		out = append(append(out, doc[:start]...), literal...)
		doc = rest
	}
}

// literal removes the secrets from one valid JSON string.
func (s *Scrubber) literal(quoted []byte) []byte {
	if s.harmless[string(quoted)] {
		return quoted
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // The caller has validated it.
	if scrubbed := s.Text(text); scrubbed != text {
		return []byte(`"` + inJSON(scrubbed, false) + `"`)
	}
	if len(s.harmless) == maxHarmless {
		clear(s.harmless)
	}
	if len(quoted) <= maxHarmlessBytes {
		s.harmless[string(quoted)] = true
	}
	return quoted
}
