package config

import "github.com/haven-ha/haven"

// Inherited returns, for each key of a host's section, the value that the host would have if it
// overrode nothing. A key that would have none is absent.
func (c *Config) Inherited(host haven.HostID) map[string]string {
	cluster, all := map[string]string{}, map[string]string{}
	for _, v := range c.Values("") {
		cluster[v.Key] = v.Value
	}
	for _, v := range c.Values(host) {
		if _, rest, _ := SplitHostKey(v.Key); cluster[clusterKey(rest)] != "" {
			all[v.Key] = cluster[clusterKey(rest)]
		}
	}
	return all
}
