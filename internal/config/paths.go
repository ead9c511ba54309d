package config

import (
	"fmt"

	"go.yaml.in/yaml/v4"
)

const maxSharedPaths = 64

// paths declares a key for a list of absolute paths other than "/".
func paths(key string, dst *[]string, most int, doc string) field {
	return field{
		name: key, mayBeEmpty: true, kind: "list of paths", limits: fmt.Sprintf("at most %d, each absolute and not /", most), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if n = oneOrList(n); !d.isKind(path, n, yaml.SequenceNode, "a list of paths", "write it as [/dev/vg0, /srv/images]") {
				return
			}
			if len(n.Content) > most {
				d.reject(n, path, fmt.Sprintf("has %d entries", len(n.Content)), fmt.Sprintf("keep at most %d, by listing directories instead of files", most))
				return
			}
			all := make([]string, len(n.Content))
			for i, item := range n.Content {
				at := fmt.Sprintf("%s.%d", path, i)
				d.src.positions[at] = pos{item.Line, item.Column}
				file(key, &all[i], doc).set(d, at, item)
				if all[i] == "/" {
					d.reject(item, at, "covers every disk of the host, local ones too", "list only the directories that all hosts share")
				}
			}
			*dst = all
		},
	}
}
