# Alerts for a Haven cluster. Prometheus reads this file with "rule_files".
#
# The scrape job is expected to be called "haven"; with several clusters give each a
# job, or a label of its own. What only the master tells moves from agent to agent with
# it: these alerts leave the instance out, so that a change of master does not begin them
# anew. docs/monitoring.md has the scrape configuration.
groups:
  - name: haven-now
    rules:
      - alert: HavenVMRunsTwice
        expr: max without (instance) (haven_holds{reason="runs-twice"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A VM runs on two hosts
          description: Stop the wrong one now, by hand. Haven never kills one. "haven status" names it.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

      - alert: HavenVMsDown
        expr: max without (instance) (haven_vms{state=~"waiting|needs-operator"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} protected VMs do not run ({{ $labels.state }})'
          description: '"haven vms" says for each what it waits for.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

      - alert: HavenActionRequired
        expr: max without (instance) (haven_vms_awaiting_operator) > 0
        labels: {severity: critical}
        annotations:
          summary: 'Protected VMs that wait for an operator: {{ $value }}'
          description: '"haven status" names the VMs, the cause and the command to run.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#action-required

      - alert: HavenNeedsPerson
        expr: max without (instance) (haven_holds{reason=~"fence-blocked|no-fence-device|action-none|power-down-cap|contradiction|mass-failure|storage-outage|needs-operator|order-unknown|wrong-device"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Recovery is held: {{ $labels.reason }}'
          description: '"haven status" names what is held, and what releases it.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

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
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#no-quorum

      - alert: HavenNoQuorum
        expr: haven_no_quorum == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is on a side without a quorum'
          description: It sees half of the hosts or more, and too few voters. Nothing is fenced or restarted there.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#no-quorum

      - alert: HavenHostInTrouble
        expr: max without (instance) (haven_host_verdict{verdict!~"healthy|suspect|stopped|shutdown"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Host {{ $labels.host }} is {{ $labels.verdict }}'
          description: '"haven hosts {{ $labels.host }}" shows the evidence.'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#common-failures

  - name: haven-protection
    rules:
      - alert: HavenAgentDown
        expr: up{job=~"haven.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} gives no metrics'
          description: If its host lives, look at "systemctl status havend" there.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#common-failures

      - alert: HavenDisarmed
        expr: min without (instance) (haven_armed) == 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: Recovery has been switched off for two hours
          description: Nothing is fenced or started. "haven status" says who did it and why; "haven arm" ends it.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#disarm-and-arm

      - alert: HavenHoldLasts
        expr: max without (instance) (haven_hold_age_seconds{reason!~"disarmed|maintenance|awaits-release|start-after"}) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A hold has lasted for {{ $value | humanizeDuration }}: {{ $labels.reason }}'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

      - alert: HavenVotersMissing
        expr: max without (instance) (haven_raft_voters_answering) < max without (instance) (haven_raft_voters)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Only {{ $value }} voters answer the master'
          description: When half of the voters are gone, nothing is decided any more. "haven raft" names the missing ones.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#quorum

      - alert: HavenMasterChangesOften
        expr: max without (instance) (changes(haven_raft_term[30m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'There were {{ $value }} elections in half an hour'
          description: Look at the network between the voters, their load, and the disks of their data directories.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#quorum

      - alert: HavenDataDiskLow
        expr: haven_data_disk_low == 1 unless haven_data_disk_full == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The data disk of {{ $labels.instance }} is nearly full'
          description: Free some space in data_dir. When it is full, the host can neither vote nor take VMs.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/monitoring.md#data-disk

      - alert: HavenDataDiskFull
        expr: haven_data_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: 'The data disk of {{ $labels.instance }} is full or not writable'
          description: Free some space in data_dir, or repair its disk.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/monitoring.md#data-disk

      - alert: HavenLogDiskHangs
        expr: haven_raft_log_pending_seconds > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of the data directory on {{ $labels.instance }} does not answer'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#quorum

      - alert: HavenCapacityLost
        expr: max without (instance) (haven_survived_host_failures) < max without (instance) (haven_planned_host_failures)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Not all VMs would find a host if one failed
          description: Free memory, or add a host. "haven capacity" shows the worst case.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/monitoring.md#spare-capacity

      - alert: HavenFenceDeviceFails
        expr: haven_fence_device_ok == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Fence device {{ $labels.device }} of {{ $labels.host }} fails its tests'
          description: If that host fails now, its VMs may have to wait for a person. "haven hosts {{ $labels.host }}" says what to do.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/fencing.md#test-the-devices

      - alert: HavenFenceDeviceNotTested
        expr: min without (instance) (haven_fence_device_test_age_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Nobody has tested fence device {{ $labels.device }} of {{ $labels.host }} for half an hour'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/fencing.md#test-the-devices

      - alert: HavenPowerDownsUsedUp
        expr: max without (instance) (haven_power_downs_counted) >= max without (instance) (haven_power_downs_limit) > 0
        labels: {severity: warning}
        annotations:
          summary: The next host that fails will not be powered off
          description: As many power-downs as fencing.limit allows were made in its window. Find out why so many hosts failed.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

      - alert: HavenWatchdogNotArmed
        expr: haven_watchdog_armed == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The watchdog of {{ $labels.instance }} is configured and not armed'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/watchdog.md#if-it-does-not-arm

  - name: haven-paths
    rules:
      - alert: HavenStoreFails
        expr: haven_store_ok == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot write its heartbeats to {{ $labels.store }}, or read them back'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/storage.md

      - alert: HavenStoreSlow
        expr: max_over_time(haven_store_latency_seconds[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A {{ $labels.op }} of {{ $labels.store }} on {{ $labels.instance }} took {{ $value | humanizeDuration }}'
          description: Late heartbeats look like those of a dead host.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/storage.md

      - alert: HavenHelperSilent
        expr: haven_beat_age_seconds{writer="helper"} > 60 and on (job, instance, store) haven_store_ok == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'haven-helper on {{ $labels.instance }} writes no heartbeats'
          description: Without it, a dead agent looks more like a dead host. Look at "systemctl status haven-helper" there.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#common-failures

      - alert: HavenVMManagerSilent
        expr: haven_vm_manager_ok == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'libvirtd on {{ $labels.instance }} does not list its VMs'
          description: Until it answers, the VMs of failed hosts may not be restarted.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#common-failures

      - alert: HavenHostIsolated
        expr: haven_isolated == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} finds itself cut off from its network'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#common-failures

      - alert: HavenAgentLags
        expr: histogram_quantile(0.99, rate(haven_judge_lag_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} is short of processor time'
          description: A master that is late does not trust its own view, and fences nobody.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/troubleshooting.md#holds

      - alert: HavenCertificateEnds
        expr: haven_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate on {{ $labels.instance }} ends in {{ $value | humanizeDuration }}'
          description: Without it the agent cannot connect to the others.
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#keys-and-certificates

      - alert: HavenNotificationsFail
        expr: increase(haven_notifications_failed_total[15m]) > 0 and increase(haven_notifications_sent_total[15m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot notify {{ $labels.target }}'
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/monitoring.md#notifications

      - alert: HavenVersionsDiffer
        expr: count without (instance, version, goversion) (count without (instance, goversion) (haven_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: The agents have had different versions for a day
          runbook_url: https://github.com/haven-ha/haven/blob/main/docs/operations.md#upgrade
