package config

import "strings"

// KeyInfo describes one key of Settings.
type KeyInfo struct {
	Key     string // with * for the name or number of an entry
	Type    string
	About   string
	Default string   // with profile normal; empty if there is none
	Allowed []string // the possible values of a word or a boolean
	Range   string
	// Secret and Admin are the results of NamesSecretFile and NeedsAdmin.
	Secret, Admin bool
}

// Keys describes all keys that Settings can have, in the order of the reference.
func Keys() []KeyInfo { return keyTree().describe("") }

func (n *keyNode) describe(key string) (all []KeyInfo) {
	switch {
	case IsLocal(key):
	case n.shape == shapeSection:
		for _, inner := range n.children {
			all = append(all, inner.describe(join(key, inner.name))...)
		}
	case n.shape == shapeTable || n.shape == shapeList:
		return n.entry.describe(key + ".*")
	default:
		info := KeyInfo{Key: key, Type: n.kind, About: n.doc, Default: n.defaultText, Range: n.limits, Secret: n.kind == kindSecretFile, Admin: NeedsAdmin(key)}
		if n.kind == "word" || n.kind == "boolean" {
			info.Allowed = strings.Split(n.limits, ", ")
		}
		all = append(all, info)
	}
	return all
}
