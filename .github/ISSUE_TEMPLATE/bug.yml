name: Bug report
description: Haven did something wrong, or did not do what the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If VMs are down now, start with [Emergencies](https://github.com/haven-ha/haven/blob/main/docs/guide/emergencies.md).
        Report a vulnerability [privately](https://github.com/haven-ha/haven/security/policy), not here.
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: Say what you did, what you expected, what happened instead, and at what time.
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: The archive from haven report
      description: >
        Run `haven report` as root on a host, and attach the archive. It removes the passwords, keys and tokens
        that Haven knows, but keeps the names and addresses of hosts, VMs and users. **This issue is public, so read
        the archive first.** If you cannot attach it, give the versions of Haven, libvirt and your distribution.
    validations:
      required: true
  - type: textarea
    id: hardware
    attributes:
      label: Hardware
      description: For a problem with a BMC, a watchdog or storage, give its model and firmware version.
  - type: textarea
    id: before-production
    attributes:
      label: Results of "Before production"
      description: >
        If you have followed [Before production](https://github.com/haven-ha/haven/blob/main/docs/guide/before-production.md)
        on this hardware, which steps passed and which failed?
