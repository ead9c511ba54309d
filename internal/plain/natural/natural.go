// Package natural orders names as people do: kvm-2 before kvm-10.
package natural

import (
	"cmp"
	"strings"
	"unicode/utf8"
)

// Compare orders two names, ignoring case and comparing runs of digits by their value.
// It returns 0 only for equal names.
func Compare[S ~string](a, b S) int {
	same := commonPrefix(string(a), string(b))
	x, y := strings.ToLower(string(a[same:])), strings.ToLower(string(b[same:]))
	for x != "" && y != "" {
		m, n := digits(x), digits(y)
		if m == 0 || n == 0 {
			if x[0] != y[0] {
				return cmp.Compare(x[0], y[0])
			}
			x, y = x[1:], y[1:]
			continue
		}
		p, q := strings.TrimLeft(x[:m], "0"), strings.TrimLeft(y[:n], "0")
		if c := cmp.Or(cmp.Compare(len(p), len(q)), cmp.Compare(p, q)); c != 0 {
			return c
		}
		x, y = x[m:], y[n:]
	}
	return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(a, b))
}

// commonPrefix returns the length of an equal start of a and b that does not affect their order. It ends neither in a
// number nor in a character of several bytes.
func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	for n > 0 && (isDigit(a[n-1]) || a[n-1] >= utf8.RuneSelf) {
		n--
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// digits returns the number of digits at the start of s.
func digits(s string) int {
	n := 0
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n
}
