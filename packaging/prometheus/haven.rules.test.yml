# promtool test rules haven.rules.test.yml; "make alerts" does that.
rule_files: [haven.rules.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster is quiet, and so is a change of master
    interval: 1m
    input_series:
      - {series: 'up{job="haven",instance="kvm-01"}', values: '1x300'}
      - {series: 'haven_master{job="haven",instance="kvm-01"}', values: '1x100 0x200'}
      - {series: 'haven_master{job="haven",instance="kvm-02"}', values: '0x100 1x200'}
      - {series: 'haven_armed{job="haven",instance="kvm-01"}', values: '1x100'}
      - {series: 'haven_armed{job="haven",instance="kvm-02"}', values: '_x100 1x200'}
      - {series: 'haven_host_verdict{job="haven",instance="kvm-01",host="kvm-03",verdict="healthy"}', values: '1x300'}
      - {series: 'haven_vms{job="haven",instance="kvm-01",state="waiting"}', values: '0x50 3x2 0x250'}
      - {series: 'haven_raft_voters{job="haven",instance="kvm-01"}', values: '3x300'}
      - {series: 'haven_raft_voters_answering{job="haven",instance="kvm-01"}', values: '3x300'}
      - {series: 'haven_raft_term{job="haven",instance="kvm-01"}', values: '4x100 5x200'}
      - {series: 'haven_survived_host_failures{job="haven",instance="kvm-01"}', values: '1x300'}
      - {series: 'haven_planned_host_failures{job="haven",instance="kvm-01"}', values: '1x300'}
      - {series: 'haven_power_downs_counted{job="haven",instance="kvm-01"}', values: '1x300'}
      - {series: 'haven_power_downs_limit{job="haven",instance="kvm-01"}', values: '3x300'}
      - {series: 'haven_store_ok{job="haven",instance="kvm-01",store="nfs1"}', values: '1x300'}
      - {series: 'haven_beat_age_seconds{job="haven",instance="kvm-01",store="nfs1",writer="helper"}', values: '1x300'}
      - {series: 'haven_build_info{job="haven",instance="kvm-01",version="1",goversion="go1"}', values: '1x300'}
      - {series: 'haven_build_info{job="haven",instance="kvm-02",version="1",goversion="go2"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 4h, alertname: HavenVMRunsTwice, exp_alerts: []}
      - {eval_time: 56m, alertname: HavenVMsDown, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenNeedsPerson, exp_alerts: []}
      - {eval_time: 103m, alertname: HavenNoMaster, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenHostInTrouble, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenAgentDown, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenDisarmed, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenVotersMissing, exp_alerts: []}
      - {eval_time: 110m, alertname: HavenMasterChangesOften, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenCapacityLost, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenPowerDownsUsedUp, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenStoreFails, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenHelperSilent, exp_alerts: []}
      - {eval_time: 4h, alertname: HavenVersionsDiffer, exp_alerts: []}

  - name: HavenVMRunsTwice
    interval: 1m
    input_series:
      - {series: 'haven_holds{job="haven",instance="kvm-01",of="vm",reason="runs-twice"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HavenVMRunsTwice
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, of: vm, reason: runs-twice}
            exp_annotations:
              summary: 'A VM is running twice'
              description: 'Stop the wrong copy now with "havend --destroy-copy VM" on its host; Haven stops neither. "haven status" names the VM and the hosts.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenVMsDown
    interval: 1m
    input_series:
      - {series: 'haven_vms{job="haven",instance="kvm-01",state="waiting"}', values: '3x3'}
      - {series: 'haven_vms{job="haven",instance="kvm-02",state="waiting"}', values: '_x3 3x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HavenVMsDown
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, state: waiting}
            exp_annotations:
              summary: 'Protected VMs that are down (waiting): 3'
              description: '"haven vms" shows what each one is waiting for.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenActionRequired
    interval: 1m
    input_series:
      - {series: 'haven_vms_awaiting_operator{job="haven",instance="kvm-01"}', values: '0 0 2 2 0'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HavenActionRequired, exp_alerts: []}
      - eval_time: 2m
        alertname: HavenActionRequired
        exp_alerts:
          - exp_labels: {severity: critical, job: haven}
            exp_annotations:
              summary: 'Protected VMs waiting for an operator: 2'
              description: '"haven status" names the VMs, the cause and the command to run.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/guide/emergencies.md'
      - {eval_time: 4m, alertname: HavenActionRequired, exp_alerts: []}

  - name: HavenNeedsPerson
    interval: 1m
    input_series:
      - {series: 'haven_holds{job="haven",instance="kvm-01",of="incident",reason="fence-blocked"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HavenNeedsPerson
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, of: incident, reason: fence-blocked}
            exp_annotations:
              summary: 'Recovery is paused: fence-blocked'
              description: '"haven status" shows what is affected and what to do.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenNoMaster
    interval: 1m
    input_series:
      - {series: 'haven_master{job="haven",instance="kvm-01"}', values: '0x10'}
      - {series: 'haven_master{job="haven",instance="kvm-02"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HavenNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, job: haven}
            exp_annotations:
              summary: 'The cluster has no master'
              description: 'Nothing is fenced or restarted. VMs keep running. "haven raft" shows which voters are missing.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#no-quorum'

  - name: HavenNoQuorum
    interval: 1m
    input_series:
      - {series: 'haven_no_quorum{job="haven",instance="kvm-01"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HavenNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'kvm-01 has no quorum'
              description: 'It reaches at least half of the hosts but too few voters, so these hosts cannot fence or restart anything. "haven raft" shows which voters are missing.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#no-quorum'

  - name: HavenHostInTrouble
    interval: 1m
    input_series:
      - {series: 'haven_host_verdict{job="haven",instance="kvm-01",host="kvm-03",verdict="unreachable"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HavenHostInTrouble
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, host: kvm-03, verdict: unreachable}
            exp_annotations:
              summary: 'Host kvm-03 is unreachable'
              description: '"haven hosts kvm-03" shows the evidence.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures'

  - name: HavenAgentDown
    interval: 1m
    input_series:
      - {series: 'up{job="haven",instance="kvm-01"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HavenAgentDown
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The agent on kvm-01 cannot be scraped'
              description: 'If the host is up, check "systemctl status havend" there.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures'

  - name: HavenDisarmed
    interval: 1m
    input_series:
      - {series: 'haven_armed{job="haven",instance="kvm-01"}', values: '0x200'}
    alert_rule_test:
      - eval_time: 130m
        alertname: HavenDisarmed
        exp_alerts:
          - exp_labels: {severity: warning, job: haven}
            exp_annotations:
              summary: 'Recovery has been disarmed for two hours'
              description: 'Nothing is fenced or started. "haven status" shows who disarmed it and why; "haven arm" turns it back on.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#disarm-and-arm'

  - name: HavenHoldLasts
    interval: 1m
    input_series:
      - {series: 'haven_hold_age_seconds{job="haven",instance="kvm-01",of="vm",reason="capacity"}', values: '0+60x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HavenHoldLasts
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, of: vm, reason: capacity}
            exp_annotations:
              summary: 'Recovery has been waiting for 20m 0s: capacity'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenVotersMissing
    interval: 1m
    input_series:
      - {series: 'haven_raft_voters{job="haven",instance="kvm-01"}', values: '3x10'}
      - {series: 'haven_raft_voters_answering{job="haven",instance="kvm-01"}', values: '2x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HavenVotersMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: haven}
            exp_annotations:
              summary: 'Some voters do not answer the master (answering: 2)'
              description: 'If half of the voters are lost, failover stops. "haven raft" names the missing ones.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum'

  - name: HavenMasterChangesOften
    interval: 1m
    input_series:
      - {series: 'haven_raft_term{job="haven",instance="kvm-01"}', values: '1+1x40'}
    alert_rule_test:
      - eval_time: 35m
        alertname: HavenMasterChangesOften
        exp_alerts:
          - exp_labels: {severity: warning, job: haven}
            exp_annotations:
              summary: 'There were 30 elections in half an hour'
              description: 'Check the network between the voters, their load, and the disks of their data directories.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum'

  - name: HavenLogDiskHangs
    interval: 1m
    input_series:
      - {series: 'haven_raft_log_pending_seconds{job="haven",instance="kvm-01"}', values: '5x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HavenLogDiskHangs
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The data disk of kvm-01 does not answer'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#quorum'

  - name: HavenFailoverNotReady, also across a change of master, and not for a warning or a short problem
    interval: 1m
    input_series:
      - {series: 'haven_failover_problems{job="haven",instance="kvm-01",cause="fence-device-fails",level="blocking"}', values: '1x3 stale'}
      - {series: 'haven_failover_problems{job="haven",instance="kvm-02",cause="fence-device-fails",level="blocking"}', values: '_x4 1x6 stale'}
      - {series: 'haven_failover_problems{job="haven",instance="kvm-02",cause="host-silent",level="blocking"}', values: '_x4 1x2 stale'}
      - {series: 'haven_failover_problems{job="haven",instance="kvm-02",cause="power-loss-needs-operator",level="warning"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenFailoverNotReady, exp_alerts: []}
      - eval_time: 6m
        alertname: HavenFailoverNotReady
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, cause: fence-device-fails}
            exp_annotations:
              summary: 'A failover would not work: fence-device-fails'
              description: '"haven status" names the hosts and the fix.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/readiness.md'
      - {eval_time: 12m, alertname: HavenFailoverNotReady, exp_alerts: []}

  - name: a slow reboot in a roll is quiet, until a second host is missing or the roll pauses
    interval: 1m
    input_series:
      - {series: 'haven_rolling{job="haven",instance="kvm-01"}', values: '1x30 0x10'}
      - {series: 'up{job="haven",instance="kvm-02"}', values: '0x40'}
      - {series: 'up{job="haven",instance="kvm-03"}', values: '1x10 0x9 1x20'}
      - {series: 'haven_raft_voters{job="haven",instance="kvm-01"}', values: '5x40'}
      - {series: 'haven_raft_voters_answering{job="haven",instance="kvm-01"}', values: '4x10 3x9 4x20'}
      - {series: 'haven_failover_problems{job="haven",instance="kvm-01",cause="quorum-at-risk",level="planned"}', values: '1x30 stale'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 0}]
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 19m
        exp_samples: [{labels: '{}', value: 3}]
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 29m
        exp_samples: [{labels: '{}', value: 0}]
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 39m
        exp_samples: [{labels: '{}', value: 2}]

  - name: HavenCapacityLost
    interval: 1m
    input_series:
      - {series: 'haven_survived_host_failures{job="haven",instance="kvm-01"}', values: '0x20'}
      - {series: 'haven_planned_host_failures{job="haven",instance="kvm-01"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HavenCapacityLost
        exp_alerts:
          - exp_labels: {severity: warning, job: haven}
            exp_annotations:
              summary: 'Spare capacity does not cover the planned number of host failures'
              description: 'Free memory, or add a host. "haven capacity" shows the worst case.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#spare-capacity'

  - name: HavenFenceDeviceFails
    interval: 1m
    input_series:
      - {series: 'haven_fence_device_ok{job="haven",instance="kvm-01",host="kvm-03",device="bmc"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HavenFenceDeviceFails
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, host: kvm-03, device: bmc}
            exp_annotations:
              summary: 'Fence device bmc of kvm-03 fails its tests'
              description: 'If that host fails now, its VMs may have to wait for an operator. "haven hosts kvm-03" says what to do.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/fencing.md#test-the-devices'

  - name: HavenFenceDeviceNotTested
    interval: 1m
    input_series:
      - {series: 'haven_fence_device_test_age_seconds{job="haven",instance="kvm-01",host="kvm-03",device="bmc"}', values: '2000x20'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HavenFenceDeviceNotTested
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, host: kvm-03, device: bmc}
            exp_annotations:
              summary: 'Fence device bmc of kvm-03 has not been tested for half an hour'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/fencing.md#test-the-devices'

  - name: HavenPowerDownsUsedUp
    interval: 1m
    input_series:
      - {series: 'haven_power_downs_counted{job="haven",instance="kvm-01"}', values: '3x10'}
      - {series: 'haven_power_downs_limit{job="haven",instance="kvm-01"}', values: '3x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HavenPowerDownsUsedUp
        exp_alerts:
          - exp_labels: {severity: warning, job: haven}
            exp_annotations:
              summary: 'The next host that fails will not be powered off'
              description: 'The power-off limit (fencing.limit) has been reached. Find out why so many hosts failed.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenWatchdogNotArmed
    interval: 1m
    input_series:
      - {series: 'haven_watchdog_armed{job="haven",instance="kvm-01"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HavenWatchdogNotArmed
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The watchdog of kvm-01 is configured but not armed'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/watchdog.md#if-it-does-not-arm'

  - name: HavenLeaseLost
    interval: 1m
    input_series:
      - {series: 'haven_lease_held{job="haven",instance="kvm-01"}', values: '1 0x20'}
      - {series: 'haven_lease_held{job="haven",instance="kvm-02"}', values: '1x20'}
      - {series: 'haven_lease_held{job="haven",instance="kvm-03"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HavenLeaseLost
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'kvm-01 has lost its storage lease'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/storage-lease.md#why-a-host-has-no-lease'

  - name: HavenStoreFails
    interval: 1m
    input_series:
      - {series: 'haven_store_ok{job="haven",instance="kvm-01",store="nfs1"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HavenStoreFails
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, store: nfs1}
            exp_annotations:
              summary: 'kvm-01 cannot write its heartbeats to nfs1, or read them back'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/storage.md'

  - name: HavenStoreSlow
    interval: 1m
    input_series:
      - {series: 'haven_store_latency_seconds{job="haven",instance="kvm-01",store="nfs1",op="write"}', values: '2x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HavenStoreSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, store: nfs1, op: write}
            exp_annotations:
              summary: 'Store nfs1 is slow on kvm-01: a write took 2s'
              description: 'Check the storage. Late heartbeats can make a live host look dead.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/storage.md'

  - name: HavenHelperSilent
    interval: 1m
    input_series:
      - {series: 'haven_store_ok{job="haven",instance="kvm-01",store="nfs1"}', values: '1x10'}
      - {series: 'haven_beat_age_seconds{job="haven",instance="kvm-01",store="nfs1",writer="helper"}', values: '100x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HavenHelperSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, store: nfs1, writer: helper}
            exp_annotations:
              summary: 'haven-helper on kvm-01 has stopped writing heartbeats'
              description: 'Without it, a crashed agent is harder to tell from a dead host. Check "systemctl status haven-helper" there.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures'

  - name: HavenVMManagerSilent
    interval: 1m
    input_series:
      - {series: 'haven_vm_manager_ok{job="haven",instance="kvm-01"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HavenVMManagerSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'libvirtd on kvm-01 does not list its VMs'
              description: 'Until it answers, the VMs of failed hosts may not be restarted.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures'

  - name: HavenHostIsolated
    interval: 1m
    input_series:
      - {series: 'haven_isolated{job="haven",instance="kvm-01"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HavenHostIsolated
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'kvm-01 is isolated from the network'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#common-failures'

  - name: HavenAgentLags
    interval: 1m
    input_series:
      - {series: 'haven_judge_lag_seconds_bucket{job="haven",instance="kvm-01",le="0.5"}', values: '0+1x30'}
      - {series: 'haven_judge_lag_seconds_bucket{job="haven",instance="kvm-01",le="1"}', values: '0+60x30'}
      - {series: 'haven_judge_lag_seconds_bucket{job="haven",instance="kvm-01",le="+Inf"}', values: '0+60x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HavenAgentLags
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The agent on kvm-01 is short of CPU time'
              description: 'Reduce the load on that host. A master that lags does not fence any host.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/troubleshooting.md#holds'

  - name: HavenCertificateEnds
    interval: 1m
    input_series:
      - {series: 'haven_certificate_not_after_timestamp_seconds{job="haven",instance="kvm-01",certificate="host"}', values: '93600x100'}
    alert_rule_test:
      - eval_time: 80m
        alertname: HavenCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, certificate: host}
            exp_annotations:
              summary: 'The host certificate on kvm-01 expires in 1d 0h 40m 0s'
              description: 'Renew it. Once it has expired, the agent cannot connect to the other hosts.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/operations.md#keys-and-certificates'

  - name: HavenNotificationsFail
    interval: 1m
    input_series:
      - {series: 'haven_notifications_failed_total{job="haven",instance="kvm-01",target="ops"}', values: '0+1x60'}
      - {series: 'haven_notifications_sent_total{job="haven",instance="kvm-01",target="ops"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: HavenNotificationsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, target: ops}
            exp_annotations:
              summary: 'kvm-01 cannot notify ops'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#notifications'

  - name: HavenVersionsDiffer
    interval: 1m
    input_series:
      - {series: 'haven_build_info{job="haven",instance="kvm-01",version="1",goversion="go1"}', values: '1x1500'}
      - {series: 'haven_build_info{job="haven",instance="kvm-02",version="2",goversion="go1"}', values: '1x1500'}
    alert_rule_test:
      - eval_time: 1450m
        alertname: HavenVersionsDiffer
        exp_alerts:
          - exp_labels: {severity: info, job: haven}
            exp_annotations:
              summary: 'The agents have had different versions for a day'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/guide/upgrading.md'

  - name: a network path fails
    interval: 1m
    input_series:
      - {series: 'haven_network_paths_lost{job="haven",instance="kvm-01"}', values: '0x5 2x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenNetworkPathLost, exp_alerts: []}
      - eval_time: 10m
        alertname: HavenNetworkPathLost
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'A network path from kvm-01 has failed'
              description: The agents use another path. Run haven doctor, and repair that network.
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/network-paths.md#add-a-spare-path'

  - name: an uplink fails
    interval: 1m
    input_series:
      - {series: 'haven_vms_without_network{job="haven",instance="kvm-01"}', values: '0x5 2x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenVMsWithoutNetwork, exp_alerts: []}
      - eval_time: 10m
        alertname: HavenVMsWithoutNetwork
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'Protected VMs are cut off from their network'
              description: Check the uplinks of the hosts. "haven status" names the VMs.
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/guest-networks.md#what-is-checked'

  - name: a host is degraded for ten minutes, and then failing
    interval: 1m
    input_series:
      - {series: 'haven_host_hardware_degree{job="haven",instance="kvm-01",host="kvm-02"}', values: '0x5 1x9 2x9 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenHostDegraded, exp_alerts: []}
      - {eval_time: 30m, alertname: HavenHostDegraded, exp_alerts: []}
      - eval_time: 13m
        alertname: HavenHostDegraded
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01, host: kvm-02}
            exp_annotations:
              summary: 'The hardware of kvm-02 is degraded'
              description: The host has lost redundancy. "haven hosts kvm-02" names the part.
              runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/hardware.md#repair-the-host
      - {eval_time: 4m, alertname: HavenHostFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: HavenHostFailing, exp_alerts: []}
      - eval_time: 20m
        alertname: HavenHostFailing
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, instance: kvm-01, host: kvm-02}
            exp_annotations:
              summary: 'The hardware of kvm-02 is failing'
              description: The host is likely to go down soon. "haven hosts kvm-02" names the part, and the VMs that cannot move.
              runbook_url: https://github.com/haven-ha/haven/blob/main/docs/reference/hardware.md#what-haven-does

  - name: the disk requests of a VM fail for ten minutes
    interval: 1m
    input_series:
      - {series: 'haven_vms_with_disk_errors{job="haven",instance="kvm-01"}', values: '0x5 1x9 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenVMDiskErrors, exp_alerts: []}
      - {eval_time: 20m, alertname: HavenVMDiskErrors, exp_alerts: []}
      - eval_time: 10m
        alertname: HavenVMDiskErrors
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The disk requests of VMs keep failing'
              description: The guests get I/O errors and may lose writes. "haven status" names the VMs and their disks.
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#failing-disk-requests'

  - name: a guest stays cut off across a move and a change of master, beside others that raise no alert
    interval: 1m
    input_series:
      - {series: 'haven_vm_guest_status{job="haven",instance="kvm-01",vm="db",uuid="1",host="kvm-02",state="not-working",reason="cut-off"}', values: '1 1 stale'}
      - {series: 'haven_vm_guest_status{job="haven",instance="kvm-02",vm="db",uuid="1",host="kvm-03",state="not-working",reason="cut-off"}', values: '_ _ 1x7 stale'}
      - {series: 'haven_vm_guest_status{job="haven",instance="kvm-02",vm="quiet",uuid="2",host="kvm-03",state="unknown"}', values: '1x20'}
      - {series: 'haven_vm_guest_status{job="haven",instance="kvm-02",vm="web",uuid="3",host="kvm-03",state="not-working",reason="storage-down"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HavenVMNotWorking, exp_alerts: []}
      - {eval_time: 12m, alertname: HavenVMNotWorking, exp_alerts: []}
      - eval_time: 3m
        alertname: HavenVMNotWorking
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, vm: db, uuid: '1', reason: cut-off}
            exp_annotations:
              summary: 'VM db does not work: cut-off'
              description: '"haven status" says what Haven sees, what it does about that, and the next step.'
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/guest-status.md#faults'

  - name: a data disk fills
    interval: 1m
    input_series:
      - {series: 'haven_data_disk_low{job="haven",instance="kvm-01"}', values: '0x5 1x20'}
      - {series: 'haven_data_disk_full{job="haven",instance="kvm-01"}', values: '0x15 1x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HavenDataDiskLow, exp_alerts: []}
      - eval_time: 10m
        alertname: HavenDataDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The data disk of kvm-01 is nearly full'
              description: Free some space in data_dir. When it is full, the host can neither vote nor take VMs.
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#data-disk'
      - {eval_time: 10m, alertname: HavenDataDiskFull, exp_alerts: []}
      - {eval_time: 20m, alertname: HavenDataDiskLow, exp_alerts: []}
      - eval_time: 20m
        alertname: HavenDataDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: haven, instance: kvm-01}
            exp_annotations:
              summary: 'The data disk of kvm-01 is full or not writable'
              description: Free some space in data_dir, or repair its disk.
              runbook_url: 'https://github.com/haven-ha/haven/blob/main/docs/reference/monitoring.md#data-disk'
