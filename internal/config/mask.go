package config

import "strings"

// Masked replaces a value that only an admin may read.
const Masked = "(hidden)"

// Mask returns the value of a canonical key as callers below admin see it. The arguments and options
// of programs are hidden, because they may contain credentials that Haven cannot recognise.
func Mask(key, value string) string {
	if _, named := SecretName(value); named || value == "" || value == "[]" {
		return value
	}
	if _, ok := optionOf(key); ok {
		return Masked
	}
	if strings.HasSuffix(key, ".command.arguments") || strings.HasSuffix(key, ".nfs.command") || (Within(key, "lock_release") && strings.HasSuffix(key, "command")) {
		return "[" + Masked + "]"
	}
	return value
}

// IsMasked reports whether Mask hides the values of a canonical key.
func IsMasked(key string) bool { return Mask(key, "value") != "value" }
