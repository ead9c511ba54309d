---
# docs/recipes/ansible.md describes these variables.

# Required.
haven_cluster: ""
haven_store: ""
haven_bmc: ""
haven_bmc_user: ""
haven_bmc_password: ""

# The cluster.
haven_hosts: "{{ groups['haven'] | default([]) }}"
haven_fence_action: ""
haven_lease: ""
haven_init_args: []

# Each host.
haven_name: "{{ ansible_facts.hostname }}"
haven_address: ""
haven_zone: ""
haven_witness: false
haven_bmc_own_account: false
haven_add_args: []
haven_join_args: []

# The VMs.
haven_rules: null
haven_rules_args: []

# The packages.
haven_package_dir: ""
haven_package_manager: "{{ ansible_facts.pkg_mgr }}"
