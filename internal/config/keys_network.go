package config

import "time"

func (g *Gossip) keys() []field {
	return []field{
		port(&g.Port, "UDP and TCP port, on every host's address."),
		requiredKey(secretFile("key_file", &g.KeyFile, "File with the gossip encryption key, which is the same on every host; \"haven keys generate\" creates it. During a rotation it holds up to three keys, one per line, with the active one first.")),
		duration("probe_interval", &g.ProbeInterval, 100*time.Millisecond, 30*time.Second, "How often each member probes another member."),
		duration("probe_timeout", &g.ProbeTimeout, 50*time.Millisecond, 10*time.Second, "How long to wait for a direct probe before asking other members to probe. Must be less than probe_interval."),
		integer("suspicion_multiplier", &g.SuspicionMultiplier, 2, 20, "Gossip marks a silent member dead after about this value × max(1, log10(hosts)) × probe_interval."),
		duration("gossip_interval", &g.Interval, 50*time.Millisecond, 5*time.Second, "How often membership changes are passed on."),
		duration("push_pull_interval", &g.PushPullInterval, 2*time.Second, 5*time.Minute, "How often a member exchanges its full member list with another, to repair lost updates. Above 32 hosts the interval grows: 3 times at 100 hosts, 23 times at 1000."),
		duration("rejoin_interval", &g.RejoinInterval, time.Second, time.Minute, "How often to try to rejoin configured hosts that are missing from the member list, as after a long partition."),
	}
}

func (a *API) keys() []field {
	return []field{
		port(&a.Port, "TCP port, on every host's address."),
		requiredKey(file("ca_file", &a.CAFile, "Certificate of the CA that signed the hosts' certificates; \"haven pki init\" creates one.")),
		requiredKey(secretFile("cert_file", &a.CertFile, "This host's certificate.")),
		requiredKey(secretFile("key_file", &a.KeyFile, "Private key of this host's certificate.")),
		socket("socket", &a.Socket, "Unix socket through which root's haven command talks to the agent."),
	}
}

func (r *Raft) keys() []field {
	const least, most = 100 * time.Millisecond, 30 * time.Second
	return []field{
		duration("heartbeat_timeout", &r.Heartbeat, least, most, "How long a voter waits without contact from the master before it starts an election."),
		duration("election_timeout", &r.Election, least, most, "How long to wait before repeating an election that had no winner. At least heartbeat_timeout."),
		duration("lease_timeout", &r.Lease, least, most, "How long an agent remains the master without contact with a majority of voters. A longer stall of the master causes an election. Must be between half of heartbeat_timeout and heartbeat_timeout."),
		duration("commit_timeout", &r.Commit, 10*time.Millisecond, 5*time.Second, "How long the master waits before it sends the commit index to idle voters. At most half of heartbeat_timeout."),
	}
}

func (h *Helper) keys() []field {
	return []field{
		boolean("plain", &h.Plain, "Serve HTTP without TLS. The VM list and any password then cross the network unencrypted."),
		port(&h.Port, "TCP port, on every host's address. With plain: true the default is 8080."),
		secretFile("cert_file", &h.CertFile, "TLS certificate. Required unless plain is true."),
		secretFile("key_file", &h.KeyFile, "Private key of the certificate. Required unless plain is true."),
		username(&h.Username, "User name for basic authentication. Required unless plain is true."),
		secretFile("password_file", &h.PasswordFile, "File with that user's password. Required if username is set."),
	}
}
