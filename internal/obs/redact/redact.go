// Package redact removes secrets from external text, such as a server's reply or a program's output.
// Such text may echo a secret, possibly escaped or encoded.
package redact

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Placeholder replaces a redacted secret.
const Placeholder = "[redacted]"

// Text redacts the secrets from text, in any of their Forms or with any of their characters escaped.
// Empty secrets are ignored.
func Text(text string, secrets ...string) string {
	var forms []string
	for _, s := range secrets {
		forms = append(forms, Forms(s)...)
	}
	// If two forms match at the same position, the longer one must win.
	slices.SortStableFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	pairs := make([]string, 0, 2*len(forms))
	for _, f := range forms {
		pairs = append(pairs, f, Placeholder)
	}
	text = strings.NewReplacer(pairs...).Replace(text)
	for _, s := range secrets {
		if e := escaped(s); e != nil {
			text = e.ReplaceAllLiteralString(text, Placeholder)
		}
	}
	return text
}

// escaped returns a pattern that matches the secret with any subset of its characters escaped, since
// programs differ in what they escape. It returns nil for an empty secret or invalid UTF-8.
func escaped(secret string) *regexp.Regexp {
	if secret == "" || !utf8.ValidString(secret) {
		return nil
	}
	var b strings.Builder
	for _, r := range secret {
		literal := regexp.QuoteMeta(string(r))
		fmt.Fprintf(&b, `(?:\\*%s|(?i:%s|\\u%04x|\\x%02x|&#0*%d;|&#x0*%x;)`, literal, percent(string(r)), r, r, r, r)
		if name, ok := entities[r]; ok {
			b.WriteString("|&" + name + ";")
		}
		if r == ' ' {
			b.WriteString(`|\+`)
		}
		if r == '\'' {
			b.WriteString(`|'\\''|'"'"'`)
		}
		b.WriteString(")")
	}
	e, err := regexp.Compile(b.String())
	if err != nil {
		return nil // Not expected: every character is quoted.
	}
	return e
}

var entities = map[rune]string{'&': "amp", '<': "lt", '>': "gt", '"': "quot", '\'': "apos"}

// ContainsSecret reports whether text contains any of the secrets in a form that Text would redact.
func ContainsSecret(text string, secrets ...string) bool { return Text(text, secrets...) != text }

// Forms returns the secret followed by its encodings: escaped for a URL, JSON, HTML, a shell or Go, in
// hexadecimal, and in base64, alone or as part of longer data. It returns nil for an empty secret.
func Forms(secret string) []string {
	if secret == "" {
		return nil
	}
	forms := []string{secret}
	add := func(more ...string) {
		for _, f := range more {
			if f != "" && !slices.Contains(forms, f) {
				forms = append(forms, f)
			}
		}
	}
	for _, f := range []string{url.QueryEscape(secret), url.PathEscape(secret), percent(secret)} {
		add(f, lowerPercent(f))
	}
	digits := hex.EncodeToString([]byte(secret))
	add(digits, strings.ToUpper(digits))
	add(inJSON(secret, true), inJSON(secret, false))
	add(trimQuotes(strconv.Quote(secret)), trimQuotes(strconv.QuoteToASCII(secret)))
	add(html.EscapeString(secret), strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;", "'", "&apos;").Replace(secret))
	add(strings.ReplaceAll(secret, "'", `'\''`), strings.ReplaceAll(secret, "'", `'"'"'`), inShell(secret))
	add(strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(secret))
	add(inBase64(secret)...)
	return forms
}

func percent(s string) string {
	var b strings.Builder
	for i := range len(s) {
		fmt.Fprintf(&b, "%%%02X", s[i])
	}
	return b.String()
}

// lowerPercent converts the hexadecimal digits of percent escapes to lower case.
func lowerPercent(s string) string {
	out := []byte(s)
	for i := 0; i+2 < len(out); i++ {
		if out[i] == '%' {
			copy(out[i+1:], bytes.ToLower(out[i+1:i+3]))
		}
	}
	return string(out)
}

func inJSON(s string, forHTML bool) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(forHTML)
	if e.Encode(s) != nil {
		return "" // A text can always be encoded.
	}
	return trimQuotes(strings.TrimSuffix(b.String(), "\n"))
}

func trimQuotes(quoted string) string { return quoted[1 : len(quoted)-1] }

// isAlphanumeric reports whether r is an ASCII letter or digit.
func isAlphanumeric(r rune) bool {
	isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
	return isLetter || (r >= '0' && r <= '9')
}

// inShell escapes as printf %q of a shell does.
func inShell(s string) string {
	var b strings.Builder
	for _, r := range s {
		plain := isAlphanumeric(r) || strings.ContainsRune("_-./:=@%+,", r)
		if r < 0x80 && !plain {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}

// minBase64 is the shortest base64 fragment to search for, which encodes three bytes. Shorter
// fragments would match unrelated text.
const minBase64 = 4

// inBase64 returns the base64 encodings of the secret. For each of the three possible alignments
// within longer data, it adds the fragment that does not depend on the surrounding bytes.
func inBase64(secret string) []string {
	var forms []string
	for before := range 3 {
		data := append(make([]byte, before), secret...)
		from, to := (8*before+5)/6, 8*len(data)/6
		for _, e := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
			text := e.EncodeToString(data)
			if before == 0 {
				forms = append(forms, text)
			}
			if to-from >= minBase64 {
				forms = append(forms, text[from:to])
			}
		}
	}
	return forms
}
