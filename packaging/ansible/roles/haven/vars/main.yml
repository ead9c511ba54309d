---
# Values that the role derives. Do not set them.

haven_is_witness: "{{ haven_witness | bool }}"
haven_has_bmc: "{{ not haven_is_witness and haven_bmc != 'none' }}"
# YAML reads a bare off as false.
haven_action: "{{ 'off' if haven_fence_action is false else haven_fence_action }}"
haven_address_args: "{{ ['--address', haven_address] if haven_address else [] }}"
haven_account_args: "{{ ['--bmc-user', haven_bmc_user | string, '--bmc-password-file', haven_secret_file.path] if haven_pass_account else [] }}"

haven_deb_arch: "{{ {'x86_64': 'amd64', 'aarch64': 'arm64', 'ppc64le': 'ppc64el'}.get(ansible_facts.architecture, ansible_facts.architecture) }}"
haven_package_suffix: >-
  {{ '_[0-9]*_' ~ haven_deb_arch ~ '.deb' if haven_package_manager == 'apt' else '-[0-9]*.' ~ ansible_facts.architecture ~ '.rpm' }}
# In the order of their installation.
haven_packages: [haven-cli, haven]

# In check mode, the hosts and VMs that the rules name may not be in the cluster yet.
haven_rules_wait: "{{ ansible_check_mode and (haven_create or haven_newcomers | length > 0) }}"

# The exit code of the probe on a host that belongs to no cluster.
haven_no_cluster: 99
