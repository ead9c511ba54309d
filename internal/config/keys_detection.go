package config

import "time"

func (h *Heartbeat) keys() []field {
	return []field{
		duration("interval", &h.Interval, 200*time.Millisecond, 10*time.Second, "How often a host writes its heartbeat to each store and reads those of other hosts."),
		duration("stale_after", &h.StaleAfter, time.Second, 2*time.Minute, "How long a heartbeat may stay unchanged before it is stale, measured by the reader's clock. At least 2 × interval + io_timeout, at least 3 × interval, and at least 2 × detection.report_interval."),
		duration("io_timeout", &h.IOTimeout, 200*time.Millisecond, MaxIOTimeout, "How long one read or write on a store may take. After that the store counts as hung, and the process that does its I/O is killed. While I/O takes longer than 2.5 × interval, a dead host's verdict may stay unknown."),
		texts("durable_stores", &h.DurableStores, maxStores, "Names of stores that you have checked never to lose an acknowledged write. \"haven doctor\" warns if another one is the third voter of two hosts."),
		list("stores", "list of stores", "The stores that hold heartbeats, the same on every host. A changing heartbeat on any of them shows that a host is alive. Add one with \"haven store add\" or, in a file-based cluster, prepare it with \"haven store init\".", maxStores, func() ([]field, func()) {
			var s Store
			return s.keys(), func() { h.Stores = append(h.Stores, s) }
		}),
	}
}

func (s *Store) keys() []field {
	return []field{
		requiredKey(name("name", &s.Name, "Name of the store, used in commands and messages.")),
		requiredKey(enum("type", &s.Type, []string{typeDir, typeBlock, typeRados}, nil, "dir: a directory on a shared file system such as NFS, CephFS, GFS2 or Gluster. block: a shared block device that nothing else uses, such as a LUN or a mapped RBD; its 64 to 1024 slots need 2 to 13 MiB. rados: a Ceph pool or namespace, without a mount; it needs programs built with -tags ceph.")),
		file("path", &s.Path, "Required for dir and block. For dir, use a directory below the mount point, so that Haven notices when the file system is not mounted. For block, use a stable name, such as one in /dev/disk/by-id or /dev/mapper."),
		cephName("pool", &s.Pool, "The Ceph pool. Required for rados. It must be replicated, because erasure-coded pools have no omap."),
		cephName("namespace", &s.Namespace, "For rados: a namespace in the pool, which lets the store share a pool with other data. By default the pool's default namespace is used."),
		file("ceph_conf", &s.CephConf, "For rados: Ceph's configuration file. By default Ceph searches its usual locations."),
		cephName("ceph_user", &s.CephUser, "For rados: the Ceph user, without \"client.\"; admin by default. It needs the capabilities mon 'allow r' and osd 'allow rw pool=POOL namespace=NAMESPACE'."),
	}
}

func (d *Detection) keys() []field {
	return []field{
		enum("profile", &d.Profile, []Profile{ProfileFast, ProfileNormal, ProfileCalm}, nil, "Sets the defaults of the gossip, raft, heartbeat and detection timings together; see the table at the end. Keys that you set override the profile."),
		duration("report_interval", &d.ReportInterval, 100*time.Millisecond, 10*time.Second, "How often each agent reports to the master."),
		duration("suspect_after", &d.SuspectAfter, 200*time.Millisecond, time.Minute, "How long the master waits for a report before it probes the host and reads its power state. Suspicion alone causes no action. At least 2 × report_interval."),
		duration("silence", &d.Silence, time.Second, 10*time.Minute, "How long a host must be silent on every path before its verdict is failed. At least heartbeat.stale_after + heartbeat.interval, at least suspect_after + probe_timeout, at least rounds × round_interval, and more than one round_interval."),
		integer("rounds", &d.Rounds, 1, 20, "Number of consecutive probe rounds that must find no sign of life before a host is failed. Any sign of life resets the count."),
		duration("round_interval", &d.RoundInterval, 100*time.Millisecond, 30*time.Second, "Length of a probe round. At least probe_timeout, so that each round gets its own answers."),
		duration("probe_timeout", &d.ProbeTimeout, 100*time.Millisecond, 30*time.Second, "Timeout of one probe of a suspect host."),
		integer("probe_count", &d.ProbeCount, 1, 16, "Number of other hosts that are asked to probe a suspect host, if the cluster has that many."),
		integer("off_readings", &d.OffReadings, 2, 10, "Number of consecutive \"off\" readings, each with its own request to the BMC, that confirm a host off if Haven did not power it off. After Haven's own power-off, 2 readings 300ms apart are enough."),
		duration("off_reading_gap", &d.OffReadingGap, 300*time.Millisecond, 5*time.Second, "Minimum time between those readings."),
		duration("start_up_grace", &d.StartUpGrace, 0, time.Hour, "How long after the start of the whole cluster no host is fenced, because it may still be booting. The period ends early once all hosts are up, and does not delay the VMs of a host that is confirmed off. A rolling upgrade, a rolling reboot or a change of master does not restart it. A host gets the same time to return from an outage that also hit the master, such as a switch reboot."),
		addresses("isolation_addresses", &d.IsolationAddresses, maxIsolationAddresses, "Addresses that an agent pings when it sees no other host. If none answers, the agent reports itself as isolated in its heartbeat. The default is the gateways of the default routes. Choose machines outside the cluster that always answer pings."),
		fraction("mass_failure_share", &d.MassFailureShare, 0.05, 1, "If more than this fraction of the hypervisors is in trouble at once, Haven sends no power commands and raises an alarm, because a shared cause is more likely. The fraction must allow at least one host."),
		duration("mass_failure_calm", &d.MassFailureCalm, time.Second, time.Hour, "How long the number of hypervisors in trouble must stay within mass_failure_share before the mass-failure hold ends. At least round_interval."),
		integer("flap_count", &d.FlapCount, 1, 16, "A host that becomes unhealthy this many times within flap_window is quarantined: it gets VMs only if no other host can take them."),
		duration("flap_window", &d.FlapWindow, 10*time.Second, 24*time.Hour, "Period over which flap_count is counted. At least flap_count × silence."),
		duration("flap_calm", &d.FlapCalm, time.Second, 24*time.Hour, "How long a quarantined host must stay healthy before the quarantine ends. At least silence."),
		duration("disk_idle", &d.DiskIdle, 5*time.Second, 10*time.Minute, "How long all disks of a suspect host's VMs must stay unchanged to count as idle. Guests can delay writes for up to 35 s. It must be longer than the attribute cache time of file systems that have their own cache, such as Gluster."),
		integer("disk_repeats", &d.DiskRepeats, 1, 100, "Number of consecutive readings, one per second, that must match the first before disks count as idle."),
	}
}

// MaxIOTimeout is the upper limit of heartbeat.io_timeout.
const MaxIOTimeout = 30 * time.Second
