# Haven: the configuration of one cluster.
#
# The same file stands on every host, as /etc/haven/haven.yaml. What differs
# from host to host is in the section "hosts". Check it on each host before the
# agent reads it:
#
#     havend --check
#
# Lines that begin with "# " and a key show the default. All keys, with ranges
# and reasons, are in docs/reference/configuration.md. Passwords and keys are never in this
# file: it names the files that hold them, which only root should be able to read.

# Gossip and heartbeats carry this name. Do not change it later.
cluster: prod-a

# The agent's state. On a local disk, never on shared storage.
# data_dir: /var/lib/haven

# How many hosts must have found each other before a new cluster is founded:
# more than half of those below. The default is the least such number.
# bootstrap_expect: 2

# log: {level: info, format: text}

# Membership, on the management network. "haven keys" makes the key.
gossip:
  # port: 7946                        # UDP and TCP
  key_file: /etc/haven/gossip.key

# HTTPS API and Raft: one port, mutual TLS. "haven pki" makes the certificates.
api:
  # port: 7947
  ca_file: /etc/haven/ca.pem
  cert_file: /etc/haven/host.pem
  key_file: /etc/haven/host.key

# libvirt:
#   socket: /run/libvirt/libvirt-sock

# The helper is a process of its own and lists the host's VMs, so that a dead
# agent is not taken for a dead host.
helper:
  # port: 8443
  cert_file: /etc/haven/host.pem
  key_file: /etc/haven/host.key
  username: haven
  password_file: /etc/haven/helper.password

# Beats on shared storage, the second path by which a host is seen. Prepare each
# store once, from any host: haven store init nfs1
heartbeat:
  # interval: 1s
  # stale_after: 4s
  # io_timeout: 2s
  stores:
    - name: nfs1
      type: dir
      path: /mnt/nfs1/.haven          # a directory on it, not the mount point

# One word for all times: fast, normal or calm. Single times can be given too.
detection:
  profile: normal

# What is done to a host that has failed, and by which devices. The level "bmc"
# is the host's own IPMI controller; what all have in common stands here.
fencing:
  action: "off"                       # or none, reboot, blink: docs/fencing.md
  limit: {count: 3, window: 1h}       # then stop, and call for a person
  levels: [[bmc]]
  devices:
    bmc:
      driver: ipmi                    # or redfish, command: docs/fencing.md
      username: haven                 # privilege OPERATOR is enough
      # Secrets are in files of root's with mode 0600, or in credentials that systemd
      # gives to the service: credential:NAME. systemctl reload reads them again.
      password_file: /etc/haven/bmc.password

  # The hosts' own watchdogs, for the case that board and host die together. A host
  # that loses every path is then RESET. Read docs/watchdog.md first.
  # watchdog: {device: "", timeout: 10s, silence: 10s}   # such as /dev/watchdog

restart:
  protect: all                        # every persistent VM that runs
  # max_starts_in_flight: 4           # per host
  # max_starts_total: 64              # in the whole cluster
  # memory_reserve_mib: 512           # per host, for the host itself
  # memory_overhead_mib: 64           # per VM, for QEMU itself
  # memory_percent: 100               # more where guests do not use all that they are given
  # vcpu_ratio: 0                     # vCPUs for each hardware thread; 0: no limit
  # host_failures: 1                  # tell when VMs would find no room if so many hosts failed

# On NFS, a dead host's locks keep its VMs from starting elsewhere: for about 90 s
# with version 4, indefinitely with version 3. These steps release the locks after
# the host is proved dead. docs/nfs.md shows how to set up the server. If hosts
# reach the storage from other addresses than those below, give each host its
# storage_addresses. An example, not a default:
## lock_release:
##   - name: nfs1
##     paths: [/mnt/nfs1]
##     command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1, "{addresses}"]

# Who is told of what happens, by mail, SNMP (packaging/HAVEN-MIB.txt) or web hook:
# docs/monitoring.md shows how. "haven notify test" tries it.
# notify:
#   min_severity: info                # or warning, critical
#   messages_per_minute: 10           # to each target; what is more is summarised

# All hosts. A host finds itself here by its host name, or by havend --host.
# Addresses are IP addresses: names are not looked up.
hosts:
  kvm-01:
    address: 10.0.0.11
    zone: rack-a
    fencing: {devices: {bmc: {address: 10.1.0.11}}}
  kvm-02:
    address: 10.0.0.12
    zone: rack-b
    fencing: {devices: {bmc: {address: 10.1.0.12, username: root}}}
  # A third vote. It runs no VMs; a small machine in a third place is best.
  vote-1:
    address: 10.0.0.20
    zone: rack-c
    role: witness
