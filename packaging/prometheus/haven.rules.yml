# Alerts for a Haven cluster. Prometheus reads this file with "rule_files".
#
# The scrape job is expected to be called "haven"; with several clusters give each a
# job, or a label of its own. What only the master tells moves from agent to agent with
# it: these alerts leave the instance out, so that a change of master does not begin them
# anew. docs/guide/monitoring.md has the scrape configuration.
groups:
  - name: haven-now
    rules:
      - alert: HavenVMRunsTwice
        expr: max without (instance) (haven_holds{reason="runs-twice"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A VM is running twice
          description: Stop the wrong copy now with "havend --destroy-copy VM" on its host; Haven stops neither. "haven status" names the VM and the hosts.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenVMsDown
        expr: max without (instance) (haven_vms{state=~"waiting|needs-operator"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Protected VMs that are down ({{ $labels.state }}): {{ $value }}'
          description: '"haven vms" shows what each one is waiting for.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenActionRequired
        expr: max without (instance) (haven_vms_awaiting_operator) > 0
        labels: {severity: critical}
        annotations:
          summary: 'Protected VMs waiting for an operator: {{ $value }}'
          description: '"haven status" names the VMs, the cause and the command to run.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/guide/emergencies.md

      - alert: HavenNeedsPerson
        expr: max without (instance) (haven_holds{reason=~"fence-blocked|no-fence-device|action-none|power-down-cap|contradiction|mass-failure|storage-outage|needs-operator|order-unknown|wrong-device"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Recovery is paused: {{ $labels.reason }}'
          description: '"haven status" shows what is affected and what to do.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenFailoverNotReady
        expr: max without (instance, level) (haven_failover_problems{level="blocking"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'A failover would not work: {{ $labels.cause }}'
          description: '"haven status" names the hosts and the fix.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/readiness.md

      - alert: HavenNoMaster
        expr: sum without (instance) (haven_master) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no master
          description: Nothing is fenced or restarted. VMs keep running. "haven raft" shows which voters are missing.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#no-quorum

      - alert: HavenNoQuorum
        expr: haven_no_quorum == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no quorum'
          description: It reaches at least half of the hosts but too few voters, so these hosts cannot fence or restart anything. "haven raft" shows which voters are missing.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#no-quorum

      - alert: HavenHostInTrouble
        expr: max without (instance) (haven_host_verdict{verdict!~"healthy|suspect|stopped|shutdown"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Host {{ $labels.host }} is {{ $labels.verdict }}'
          description: '"haven hosts {{ $labels.host }}" shows the evidence.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures

  - name: haven-protection
    rules:
      - alert: HavenAgentDown
        # A running roll explains one missing agent, and below one missing voter.
        expr: up{job=~"haven.*"} == 0 unless ignoring (instance) (count without (instance) (up{job=~"haven.*"} == 0) <= max without (instance) (haven_rolling))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} cannot be scraped'
          description: If the host is up, check "systemctl status havend" there.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures

      - alert: HavenDisarmed
        expr: min without (instance) (haven_armed) == 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: Recovery has been disarmed for two hours
          description: Nothing is fenced or started. "haven status" shows who disarmed it and why; "haven arm" turns it back on.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#disarm-and-arm

      - alert: HavenHoldLasts
        expr: max without (instance) (haven_hold_age_seconds{reason!~"disarmed|maintenance|awaits-release|start-after"}) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Recovery has been waiting for {{ $value | humanizeDuration }}: {{ $labels.reason }}'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenVotersMissing
        expr: max without (instance) (haven_raft_voters_answering) < max without (instance) (haven_raft_voters) unless max without (instance) (haven_raft_voters - haven_raft_voters_answering <= haven_rolling)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Some voters do not answer the master (answering: {{ $value }})'
          description: If half of the voters are lost, failover stops. "haven raft" names the missing ones.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum

      - alert: HavenMasterChangesOften
        expr: max without (instance) (changes(haven_raft_term[30m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'There were {{ $value }} elections in half an hour'
          description: Check the network between the voters, their load, and the disks of their data directories.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum

      - alert: HavenNetworkPathLost
        expr: haven_network_paths_lost > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A network path from {{ $labels.instance }} has failed'
          description: The agents use another path. Run haven doctor, and repair that network.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/network-paths.md#add-a-spare-path

      - alert: HavenVMsWithoutNetwork
        expr: haven_vms_without_network > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Protected VMs are cut off from their network'
          description: Check the uplinks of the hosts. "haven status" names the VMs.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/guest-networks.md#what-is-checked

      - alert: HavenVMDiskErrors
        expr: haven_vms_with_disk_errors > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk requests of VMs keep failing'
          description: The guests get I/O errors and may lose writes. "haven status" names the VMs and their disks.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#failing-disk-requests

      - alert: HavenHostDegraded
        expr: haven_host_hardware_degree == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The hardware of {{ $labels.host }} is degraded'
          description: The host has lost redundancy. "haven hosts {{ $labels.host }}" names the part.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/hardware.md#repair-the-host

      - alert: HavenHostFailing
        expr: haven_host_hardware_degree == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The hardware of {{ $labels.host }} is failing'
          description: The host is likely to go down soon. "haven hosts {{ $labels.host }}" names the part, and the VMs that cannot move.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/hardware.md#what-haven-does

      # The reasons that are left out have alerts of their own. The host is left out, so that a move does not begin it again.
      - alert: HavenVMNotWorking
        expr: max without (instance, host, state) (haven_vm_guest_status{state="not-working",reason!~"network-down|storage-down|guest-hung"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'VM {{ $labels.vm }} does not work: {{ $labels.reason }}'
          description: '"haven status" says what Haven sees, what it does about that, and the next step.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/guest-status.md#faults

      - alert: HavenDataDiskLow
        expr: haven_data_disk_low == 1 unless haven_data_disk_full == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The data disk of {{ $labels.instance }} is nearly full'
          description: Free some space in data_dir. When it is full, the host can neither vote nor take VMs.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#data-disk

      - alert: HavenDataDiskFull
        expr: haven_data_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: 'The data disk of {{ $labels.instance }} is full or not writable'
          description: Free some space in data_dir, or repair its disk.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#data-disk

      - alert: HavenLogDiskHangs
        expr: haven_raft_log_pending_seconds > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The data disk of {{ $labels.instance }} does not answer'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum

      - alert: HavenCapacityLost
        expr: max without (instance) (haven_survived_host_failures) < max without (instance) (haven_planned_host_failures)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Spare capacity does not cover the planned number of host failures
          description: Free memory, or add a host. "haven capacity" shows the worst case.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#spare-capacity

      - alert: HavenFenceDeviceFails
        expr: haven_fence_device_ok == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Fence device {{ $labels.device }} of {{ $labels.host }} fails its tests'
          description: If that host fails now, its VMs may have to wait for an operator. "haven hosts {{ $labels.host }}" says what to do.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/fencing.md#test-the-devices

      - alert: HavenFenceDeviceNotTested
        expr: min without (instance) (haven_fence_device_test_age_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Fence device {{ $labels.device }} of {{ $labels.host }} has not been tested for half an hour'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/fencing.md#test-the-devices

      - alert: HavenPowerDownsUsedUp
        expr: max without (instance) (haven_power_downs_counted) >= max without (instance) (haven_power_downs_limit) > 0
        labels: {severity: warning}
        annotations:
          summary: The next host that fails will not be powered off
          description: The power-off limit (fencing.limit) has been reached. Find out why so many hosts failed.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenWatchdogNotArmed
        expr: haven_watchdog_armed == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The watchdog of {{ $labels.instance }} is configured but not armed'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/watchdog.md#if-it-does-not-arm

      # A host that can never have a lease, as with VMs on Ceph, raises no alert.
      - alert: HavenLeaseLost
        expr: haven_lease_held == 0 and max_over_time(haven_lease_held[1d]) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has lost its storage lease'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/storage-lease.md#why-a-host-has-no-lease

  - name: haven-paths
    rules:
      - alert: HavenStoreFails
        expr: haven_store_ok == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot write its heartbeats to {{ $labels.store }}, or read them back'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/storage.md

      - alert: HavenStoreSlow
        expr: max_over_time(haven_store_latency_seconds[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Store {{ $labels.store }} is slow on {{ $labels.instance }}: a {{ $labels.op }} took {{ $value | humanizeDuration }}'
          description: Check the storage. Late heartbeats can make a live host look dead.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/storage.md

      - alert: HavenHelperSilent
        expr: haven_beat_age_seconds{writer="helper"} > 60 and on (job, instance, store) haven_store_ok == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'haven-helper on {{ $labels.instance }} has stopped writing heartbeats'
          description: Without it, a crashed agent is harder to tell from a dead host. Check "systemctl status haven-helper" there.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures

      - alert: HavenVMManagerSilent
        expr: haven_vm_manager_ok == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'libvirtd on {{ $labels.instance }} does not list its VMs'
          description: Until it answers, the VMs of failed hosts may not be restarted.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures

      - alert: HavenHostIsolated
        expr: haven_isolated == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is isolated from the network'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures

      - alert: HavenAgentLags
        expr: histogram_quantile(0.99, rate(haven_judge_lag_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} is short of CPU time'
          description: Reduce the load on that host. A master that lags does not fence any host.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds

      - alert: HavenCertificateEnds
        expr: haven_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: Renew it. Once it has expired, the agent cannot connect to the other hosts.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#keys-and-certificates

      - alert: HavenNotificationsFail
        expr: increase(haven_notifications_failed_total[15m]) > 0 and increase(haven_notifications_sent_total[15m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot notify {{ $labels.target }}'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#notifications

      - alert: HavenVersionsDiffer
        expr: count without (instance, version, goversion) (count without (instance, goversion) (haven_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: The agents have had different versions for a day
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/guide/upgrading.md
