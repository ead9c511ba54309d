name: Hardware results
description: Share the results of "Before production" on your hardware, whether it passed or not.
body:
  - type: markdown
    attributes:
      value: >
        Haven's tests use no vendor's hardware. Your results from
        [Before production](https://github.com/haven-ha/haven/blob/main/docs/guide/before-production.md) show others what works.
  - type: textarea
    id: site
    attributes:
      label: Hardware and software
      value: |
        - Haven version:
        - Distribution and libvirt version:
        - Server model, and number of hosts:
        - BMC, its firmware version, and IPMI or Redfish:
        - Watchdog (`cat /sys/class/watchdog/*/identity`):
        - Storage, its version and protocol:
        - SELinux or AppArmor, and its mode:
    validations:
      required: true
  - type: textarea
    id: results
    attributes:
      label: Results
      description: Write "passed", "failed" or "skipped" for each step, and anything that you had to change.
      value: |
        1. Check the set-up:
        2. Empty the test host:
        3. Try SELinux or AppArmor:
        4. Try the BMC and the NAS (seconds until the VM ran):
        5. Try the watchdog (timeout, and seconds until the reset):
        6. Pull the plug (your choice for a pulled plug, and seconds until the VM ran):
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: The archive from haven report
      description: >
        If a step failed, run `haven report` as root on a host, and attach the archive. It has the names and
        addresses of hosts, VMs and users. **This issue is public, so read the archive first.**
