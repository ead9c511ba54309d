package config

const (
	maxHosts  = 1000 // the largest gossip cluster that was simulated
	maxStores = 8    // each is a child process on every host
	// maxIsolationAddresses is small because an agent that reaches no other host pings them all every second.
	maxIsolationAddresses = 8
)

// keys returns the fields of the whole file with c as their destination.
// Each key is declared once, here or in the keys method of its section.
func (c *Config) keys() []field {
	return []field{
		requiredKey(clusterName("cluster", &c.Cluster, "Name of the cluster. Gossip messages and heartbeats carry it, so clusters that share a network or a store do not mix. Do not change it on a running cluster.")),
		file("data_dir", &c.DataDir, "Directory for the agent's persistent state, on a local disk. A host that loses it must register again before it gets VMs."),
		integer("bootstrap_expect", &c.BootstrapExpect, 1, maxHosts, "Number of hosts that must see each other before a new cluster is created. The default is all configured hosts, including witnesses. A lower number must be more than half of them, and is for the first start only: while it is set, hosts that have lost their data directories can create a second cluster. If a host or store shows that an earlier ledger existed, all hosts are needed."),
		texts("allowed_programs", &c.AllowedPrograms, maxAllowedPrograms, "Programs that the cluster's settings may make this host run as root. A path alone allows any arguments; a whole command line allows only that. A fence agent's option that runs a program or writes a file is listed as NAME=VALUE. Command lines that this file names in other keys are always allowed. See docs/reference/settings.md."),
		addresses("peers", &c.Peers, maxPeers, "Addresses of other hosts, from which this host fetches the cluster's settings if its data directory has no copy."),
		section("log", "The agent's log, written to standard error.", c.Log.keys()),
		section("gossip", "The membership protocol on the management network. Gossip is evidence only: no host is fenced on gossip alone.", c.Gossip.keys()),
		section("api", "The HTTPS API and Raft, which share one TLS port, and the local socket.", c.API.keys()),
		section("raft", "Raft timeouts. They decide how soon a failed master is replaced.", c.Raft.keys()),
		section("libvirt", "The connection to libvirt.", c.Libvirt.keys()),
		section("helper", "haven-helper, a separate process that lists the host's VMs and writes its own heartbeat, so that a crashed agent is not mistaken for a dead host.", c.Helper.keys()),
		section("heartbeat", "Heartbeats on shared storage, which show that a host is alive when the network does not.", c.Heartbeat.keys()),
		section("detection", "How failed hosts are detected.", c.Detection.keys()),
		section("fencing", "How a failed host is powered off, and how that is confirmed.", c.Fencing.keys()),
		boolean("fence_without_store", &c.FenceWithoutStore, "If no store is configured, fence a host whose agent and helper are unreachable, even though nothing shows that its VMs stopped writing. When false, such a host is fenced only after its VMs' disks are seen to be idle."),
		section("restart", "How VMs are restarted.", c.Restart.keys()),
		c.lockReleaseKey(),
		c.platformKey(),
		section("migration", "Live migration of VMs for planned work and failback.", c.Migration.keys()),
		section("response", "What to do about a host that is alive but in trouble. By default its VMs keep running.", c.Response.keys()),
		section("holds", "When a hold raises an alarm.", c.Holds.keys()),
		section("recorder", "The flight recorder. The master saves the evidence and verdicts around each incident in data_dir/flight, for \"haven replay\".", c.Recorder.keys()),
		section("notify", "Notifications. The master sends those about the cluster, and each agent those about its own host.", c.Notify.keys()),
		requiredKey(table("hosts", "section of hosts", "All hosts of the cluster, by name. Use each machine's host name, short or fully qualified, unless its agent is started with --host.", checkHostName, func(n string) ([]field, func()) { return c.hostKeys(n) })),
	}
}

func (l *Log) keys() []field {
	return []field{
		enum("level", &l.Level, []string{"debug", "info", "warn", "error"}, nil, "Lowest severity that is logged."),
		enum("format", &l.Format, []string{"text", "json"}, nil, "Format of log lines."),
	}
}

func (l *Libvirt) keys() []field {
	return []field{socket("socket", &l.Socket, "Socket of libvirtd or virtqemud.")}
}

func (r *Recorder) keys() []field {
	return []field{
		integer("keep", &r.Keep, 0, 1000, "Number of recordings kept on each host; the oldest are removed. 0 turns recording off."),
		integer("max_mib", &r.MaxMiB, 4, 16384, "Total size of the recordings on a host, in MiB. One recording may use a quarter of it, and is marked if it was cut short. An incident in a cluster of 50 hosts takes 1 to 3 MiB."),
	}
}
