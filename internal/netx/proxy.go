package netx

import (
	"errors"
	"net/url"
	"strings"
)

// ParseProxyURL parses the URL of an HTTP proxy. Its error does not quote the URL, which may hold a password.
func ParseProxyURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || !isProxyURL(u) || strings.ContainsAny(text, "?#") {
		return nil, errors.New("write it as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, and percent-encode special characters in the password")
	}
	return u, nil
}

// isProxyURL refuses a path, because an unescaped slash turns the start of a password into a port.
func isProxyURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Hostname() != "" && strings.Trim(u.Path, "/") == ""
}
