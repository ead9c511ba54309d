package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Store is a location on shared storage to which hosts write heartbeats.
type Store struct {
	Name string
	Type string // dir, block or rados
	Path string // for types dir and block

	// For type rados. Namespace, CephConf and CephUser may be empty.
	Pool      string
	Namespace string
	CephConf  string
	CephUser  string
}

// Location returns the store's location: its path, or POOL[/NAMESPACE] for type rados.
func (s Store) Location() string {
	if s.Type != typeRados {
		return s.Path
	}
	if s.Namespace == "" {
		return s.Pool
	}
	return s.Pool + "/" + s.Namespace
}

// Options returns the Ceph connection settings that are set, by key name.
func (s Store) Options() map[string]string {
	o := map[string]string{}
	for name, value := range map[string]string{"ceph_conf": s.CephConf, "ceph_user": s.CephUser} {
		if value != "" {
			o[name] = value
		}
	}
	return o
}

// fields returns the store's values by their keys.
func (s *Store) fields() map[string]*string {
	return map[string]*string{
		"name": &s.Name, "type": &s.Type, "path": &s.Path, "pool": &s.Pool, "namespace": &s.Namespace, "ceph_conf": &s.CephConf, "ceph_user": &s.CephUser,
	}
}

const storesKey = "heartbeat.stores"

// Stores returns the stores in their order.
func (s Settings) Stores() []Store {
	stores := make([]Store, len(s.entryNames(storesKey)))
	for i := range stores {
		for key, value := range stores[i].fields() {
			*value = s[fmt.Sprintf("%s.%d.%s", storesKey, i, key)]
		}
	}
	return stores
}

// WithStore returns the settings with a store appended. As with Set, only the new values are validated.
func (s Settings) WithStore(store Store) (_ Settings, err error) {
	index, fields := len(s.entryNames(storesKey)), store.fields()
	for _, key := range sortedKeys(fields) {
		if value := *fields[key]; value != "" && err == nil {
			s, err = s.Set(fmt.Sprintf("%s.%d.%s", storesKey, index, key), value)
		}
	}
	return s, err
}

// WithoutStore returns the settings without the store at an index of Stores. Its name leaves
// heartbeat.durable_stores, because other storage may get that name later.
func (s Settings) WithoutStore(index int) (Settings, error) {
	const durableKey = "heartbeat.durable_stores"
	var durable []string
	if err := yaml.Unmarshal([]byte(cmp.Or(s[durableKey], "[]")), &durable); err != nil {
		return nil, fmt.Errorf("%s: %w", durableKey, err)
	}
	name := s.Stores()[index].Name
	durable = slices.DeleteFunc(durable, func(other string) bool { return other == name })
	next, err := s.Unset(fmt.Sprint(storesKey, ".", index), durableKey)
	if err != nil || len(durable) == 0 {
		return next, err
	}
	list, err := json.Marshal(durable)
	if err != nil {
		return nil, err
	}
	return next.Set(durableKey, string(list))
}

// CheckStoresKept returns an error if next lacks a store that failovers need.
func (s Settings) CheckStoresKept(next Settings) error {
	const advice = "add another with 'haven store add' first"
	had, left := s.Stores(), next.Stores()
	voter := slices.IndexFunc(had, Store.CanVote)
	switch {
	case len(had) > 0 && len(left) == 0:
		return fmt.Errorf("%s is the last store, without which Haven cannot tell a dead host from an isolated one; %s", had[len(had)-1].Name, advice)
	case len(next.Hosts()) == 2 && voter >= 0 && !slices.ContainsFunc(left, Store.CanVote):
		return fmt.Errorf("%s is the last store in a directory or on a block device, which two hosts need as their third voter; %s", had[voter].Name, advice)
	}
	return nil
}

// CanVote reports whether a store of this type can be the third voter of two hosts.
func (s Store) CanVote() bool { return s.Type != typeRados }

const (
	typeDir   = "dir"
	typeBlock = "block"
	typeRados = "rados"
)

// WithStoreTypes rejects stores of other types as unsupported by this build. Without this option, all
// types are accepted.
func WithStoreTypes(types ...string) Option {
	return func(o *options) { o.storeTypes = types }
}

var cephPattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)

// cephName declares a key for the name of a Ceph pool, namespace or user.
func cephName(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "text", limits: "1 to 128 letters, digits, dots, dashes and underscores", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			if len(text) > 128 || !cephPattern.MatchString(text) {
				d.reject(n, path, "is not a valid name", "use 1 to 128 letters, digits, dots, dashes and underscores, without a dot or dash at its start")
				return
			}
			*dst = text
		},
	}
}

// checkStoreKeys checks that this build supports a store's type, that the store has exactly the keys of
// that type, and that no earlier store has the same Ceph location.
func (k *checker) checkStoreKeys(key string, s Store, before []Store) {
	if s.Type == "" {
		return
	}
	if len(k.storeTypes) > 0 && !slices.Contains(k.storeTypes, s.Type) {
		advice := "choose another type"
		if s.Type == typeRados {
			advice = "this build has no Ceph support; build with -tags ceph"
		}
		k.reject("is not supported by this build", advice, key+".type")
	}
	for _, part := range []struct {
		key, value    string
		applies, need bool // whether the key belongs to this type, and whether it is then required
	}{
		{"path", s.Path, s.Type != typeRados, true},
		{"pool", s.Pool, s.Type == typeRados, true},
		{"namespace", s.Namespace, s.Type == typeRados, false},
		{"ceph_conf", s.CephConf, s.Type == typeRados, false},
		{"ceph_user", s.CephUser, s.Type == typeRados, false},
	} {
		switch {
		case part.applies && part.need && part.value == "" && !k.isSet(key+"."+part.key):
			k.reject("is missing", "add it: a store of type "+s.Type+" needs one", key+"."+part.key, key+".type")
		case !part.applies && part.value != "":
			k.reject("has no effect for a store of type "+s.Type, "remove it", key+"."+part.key)
		}
	}
	if s.Pool != "" && slices.ContainsFunc(before, func(o Store) bool { return o.Location() == s.Location() && o.CephConf == s.CephConf }) {
		k.reject("is the location of another store", "remove one of the two stores; they are not independent", key+".pool")
	}
}
