---
# A mistake in one host's variables stops the run before any host is changed.
- name: Check that the variables are complete
  ansible.builtin.assert:
    that: haven_mistakes | length == 0
    fail_msg: "Cannot set up {{ inventory_hostname }}. {{ haven_mistakes | join(' ') }}"
    quiet: true
  any_errors_fatal: true
  vars:
    haven_checks:
      - broken: "{{ not haven_cluster }}"
        text: Set haven_cluster to the name of the cluster.
      - broken: "{{ not haven_is_witness and not haven_store }}"
        text: Set haven_store to a directory that all hosts share, or to none.
      - broken: "{{ not haven_is_witness and not haven_bmc }}"
        text: Set haven_bmc to the address of this host's BMC, or to none.
      - broken: "{{ haven_has_bmc and not haven_bmc_user }}"
        text: Set haven_bmc_user to the user name on the BMCs.
      - broken: "{{ haven_has_bmc and not haven_bmc_password }}"
        text: Set haven_bmc_password to the password on the BMCs.
      - broken: "{{ haven_action not in ['', 'off', 'reboot', 'blink', 'none'] }}"
        text: Set haven_fence_action to off, reboot, blink or none.
      - broken: "{{ haven_lease | string | lower not in ['', 'true', 'false', 'yes', 'no'] }}"
        text: Set haven_lease to true or false.
      - broken: "{{ haven_hosts is string or inventory_hostname not in haven_hosts }}"
        text: Put this host into the group haven, or set haven_hosts to a list of all hosts of its cluster.
      - broken: "{{ [haven_init_args, haven_add_args, haven_join_args, haven_rules_args] | select('string') | list | length > 0 }}"
        text: Give haven_init_args, haven_add_args, haven_join_args and haven_rules_args as lists.
    haven_mistakes: "{{ haven_checks | selectattr('broken') | map(attribute='text') | list }}"
