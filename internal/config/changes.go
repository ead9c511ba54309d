package config

import (
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Changes returns the sorted keys whose values differ between the files that c and other were read
// from. An added or removed section appears as its individual keys.
func (c *Config) Changes(other *Config) []string {
	a, b := c.fileValues(), other.fileValues()
	var keys []string
	for _, k := range slices.Sorted(maps.Keys(a)) {
		if v, ok := b[k]; !ok || v != a[k] {
			keys = append(keys, k)
		}
	}
	for k := range b {
		if _, ok := a[k]; !ok {
			keys = append(keys, k)
		}
	}
	if other.Managed() { // The other keys of its file are ignored.
		keys = slices.DeleteFunc(keys, func(key string) bool { return !IsLocal(key) })
	}
	slices.Sort(keys)
	return keys
}

// fileValues returns the values that the file sets, by dotted key.
func (c *Config) fileValues() map[string]string {
	all := map[string]string{}
	if c.src == nil {
		return all
	}
	if root, problem := parseYAML(c.src); problem == nil {
		flatten(all, "", root)
	}
	return all
}

func flatten(all map[string]string, path string, n *yaml.Node) {
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			flatten(all, join(path, n.Content[i].Value), n.Content[i+1])
		}
	case yaml.SequenceNode:
		for i, item := range n.Content {
			flatten(all, fmt.Sprintf("%s.%d", path, i), item)
		}
	default:
		all[path] = n.Value
	}
}
