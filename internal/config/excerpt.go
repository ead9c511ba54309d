package config

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	redacted   = "[redacted]"
	maxExcerpt = 160 // characters; a longer line is cut
)

var (
	// secretKey matches keys whose value could be a secret that was entered by mistake.
	secretKey = regexp.MustCompile(`(?i)[\w-]*(?:pas|pwd|pw|secret|token|community|private|key|url)[\w-]*["']?\s*[:=]\s*`)
	// passwordKey matches those whose value is never a path, a section or a list.
	passwordKey = regexp.MustCompile(`(?i)(?:pass|passwd|password|passphrase|pwd|pw|secret|token|community)["']?\s*[:=]\s*$`)
	// openSecret matches the end of a line whose secret follows on the next ones.
	openSecret = regexp.MustCompile(`(?i)(?:pass|passwd|password|passphrase|pwd|pw|secret|token|community|url)["']?\s*:\s*(?:[|>][-+\d]*\s*)?$`)
	// joinedSecret matches a password that YAML takes for a part of its key, as in {password:text}.
	joinedSecret = regexp.MustCompile(`(?i)^([\w-]*(?:pas|pwd|pw|secret|token|community)[\w-]*[:= ]).+`)
	// urlAccount finds the user name and password in a URL.
	urlAccount = regexp.MustCompile(`://[^\s/@:]*:\S*@`)
	// urlPath finds the path and query of a web URL. For most chats, they are the credential.
	urlPath = regexp.MustCompile(`(?i)(https?:?//[^\s/?"']*[/?])[^\s"',}]+`)
)

func withoutURLSecrets(text string) string {
	return urlPath.ReplaceAllString(urlAccount.ReplaceAllString(text, "://"+redacted+"@"), "${1}"+redacted)
}

// secretStart returns where a possible secret begins in a line. It is taken to last to the end of the line, because its
// end cannot be determined. Absolute paths, sections, lists and comments are secrets only after a passwordKey.
func secretStart(line string) (at int, found bool) {
	for _, m := range secretKey.FindAllStringIndex(line, -1) {
		value := strings.TrimLeft(line[m[1]:], `"'`)
		if value == "" {
			continue
		}
		if !strings.ContainsRune("/{[#", rune(value[0])) || passwordKey.MatchString(line[m[0]:m[1]]) {
			return m[1], true
		}
	}
	return 0, false
}

// continuesSecret reports whether a line, counted from 1, is the value of a secret whose key is on an earlier line.
func continuesSecret(lines []string, number int) bool {
	indent := func(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }
	line := lines[number-1]
	for _, above := range slices.Backward(lines[:number-1]) {
		// A tab is an error of its own, and shows nothing about the depth.
		encloses := indent(above) < indent(line) || strings.Contains(line[:indent(line)], "\t")
		if strings.TrimSpace(above) != "" && encloses {
			return openSecret.MatchString(above)
		}
	}
	return false
}

// excerptOf returns a line of the file, counted from 1, in a form that is safe to show and log.
func (s *source) excerptOf(number int) string {
	if continuesSecret(s.lines, number) {
		return redacted
	}
	return excerpt(s.lines[number-1])
}

// safeKey returns how to name an unknown key that has no value. It may be a password, or its part after a comma.
func (s *source) safeKey(key string, at pos) string {
	if joinedSecret.MatchString(key) {
		return joinedSecret.ReplaceAllString(key, "${1}"+redacted)
	}
	if at.line < 1 || at.line > len(s.lines) {
		return key
	}
	line := firstRunes(s.lines[at.line-1], at.column-1)
	if _, afterSecret := secretStart(line[max(0, len(line)-2*maxExcerpt):]); afterSecret {
		return redacted
	}
	return key
}

// excerpt makes a source line safe to show and log.
func excerpt(line string) string {
	line = withoutURLSecrets(firstRunes(strings.ToValidUTF8(strings.TrimRight(line, " \t\r"), "\ufffd"), 2*maxExcerpt))
	if at, found := secretStart(line); found {
		line = line[:at] + redacted
	}
	line = strings.Map(func(r rune) rune {
		if r != '\t' && (r < ' ' || r == 0x7f) {
			return '\ufffd'
		}
		return r
	}, line)
	if utf8.RuneCountInString(line) > maxExcerpt {
		line = firstRunes(line, maxExcerpt) + "…"
	}
	return line
}
