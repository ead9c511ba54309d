# Haven: the configuration of one cluster.
#
# Install the same file on every host, as /etc/haven/haven.yaml. Settings for a
# single host go in the "hosts" section. After a change, check it on each host:
#
#     havend --check
#
# Lines that begin with "# " and a key show the default. haven.yaml(5) and
# docs/reference/configuration.md list all keys. Passwords and keys go in files of
# their own, which only root should be able to read.

# Gossip and heartbeats carry this name. Do not change it later.
cluster: prod-a

# The agent's state. On a local disk, never on shared storage.
# data_dir: /var/lib/haven

# A new cluster is created once all hosts below see each other. To begin while
# a host is missing, set bootstrap_expect to more than half of them, and remove
# that key once the cluster exists.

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

# The helper is a separate process that lists the host's VMs, so that a dead
# agent is not mistaken for a dead host.
helper:
  # port: 8443
  cert_file: /etc/haven/host.pem
  key_file: /etc/haven/host.key
  username: haven
  password_file: /etc/haven/helper.password

# Heartbeats on shared storage show that a host is alive without its network. Prepare each
# store once, from any host: haven store init nfs1
heartbeat:
  # interval: 1s
  # stale_after: 4s
  # io_timeout: 2s
  stores:
    - name: nfs1
      type: dir
      path: /mnt/nfs1/.haven          # a directory on it, not the mount point

# The profile sets all timings: fast, normal or calm. You can override single ones.
detection:
  profile: normal

# What is done to a host that has failed, and by which devices. The level "bmc"
# is the host's own BMC. The settings that all BMCs share go here.
fencing:
  action: reboot                      # or none, "off", blink: docs/reference/fencing.md
  limit: {count: 3, window: 1h}       # then stop, and raise an alarm
  levels: [[bmc]]
  devices:
    bmc:
      driver: ipmi                    # or redfish, command: docs/reference/fencing.md
      username: haven                 # privilege OPERATOR is enough
      # Secrets are in files of root's with mode 0600, or in credentials that systemd
      # gives to the service: credential:NAME. systemctl reload reads them again.
      password_file: /etc/haven/bmc.password

  # Restart VMs on NFS 4.1 or 4.2 when a host and its BMC lose power together. It
  # needs three machines. See docs/reference/storage-lease.md.
  lease: true
  # The hosts' watchdogs cover that case on any storage, after 9 to 10 minutes. A host
  # is RESET if it stalls for 30 s, or loses every path for 8 minutes. check_on_join
  # leaves out hosts that are virtual machines. See docs/reference/watchdog.md.
  watchdog: {device: auto, keep_open: true, timeout: 30s, silence: 450s, check_on_join: true}
  # "haven status --check" fails if neither works, unless this is set to operator.
  # pulled_plug: restart
  # Leave a crashed host on until it has written its dump. Read docs/reference/kdump.md first.
  # kdump: {enabled: false, wait: 1m, max: 15m, trust_network: false}

# A host that is shut down without maintenance has this long to return. Then it is
# fenced, unless it is off already, and its VMs start elsewhere: docs/reference/maintenance.md.
response:
  shutdown: {restart_after: 10m, fence: true}

restart:
  protect: all                        # every persistent VM that runs
  # start_guard: enforce              # refuse a start by hand that no master has allowed
  # max_starts_in_flight: 4           # per host
  # max_starts_total: 64              # in the whole cluster
  # memory_reserve_mib: 512           # per host, for the host itself
  # memory_overhead_mib: 64           # per VM, for QEMU itself
  # memory_percent: 100               # more if you overcommit memory
  # vcpu_ratio: 0                     # vCPUs for each hardware thread; 0: no limit
  # host_failures: 1                  # warn if VMs would not fit after this many failures

# On NFS 4.1 and 4.2, Haven releases a dead host's locks by itself. With NFSv3 or
# Kerberos, a step like this one does it after the host is confirmed off.
# docs/reference/nfs-ssh.md shows how to set up the server. If hosts
# reach the storage from other addresses than those below, give each host its
# storage_addresses. An example, not a default:
## lock_release:
##   - name: nfs1
##     paths: [/mnt/nfs1]
##     command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1, "{addresses}"]
##     test_command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, --, nfs1, --dry-run, "{addresses}"]

# Notifications by mail, SNMP or webhook;
# docs/reference/monitoring.md shows how. "haven notify test" tries it.
# notify:
#   min_severity: info                # or warning, critical
#   messages_per_minute: 10           # per target; the rest are summarised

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
