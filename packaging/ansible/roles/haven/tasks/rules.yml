---
- name: Say that the rules cannot be compared yet
  ansible.builtin.debug:
    msg: Would apply the rules, once all hosts are members.
  changed_when: true
  run_once: true
  when: haven_rules_wait | bool

- name: Apply the rules
  ansible.builtin.command:
    argv: "{{ ['haven', 'rules', 'apply', '-', '-o', 'json', '--reason', 'Ansible'] + haven_rules_args + (['--dry-run'] if ansible_check_mode else []) }}"
    stdin: "{{ haven_rules if haven_rules is string else haven_rules | default({}) | to_nice_yaml }}"
  delegate_to: "{{ haven_inviter }}"
  run_once: true
  when: not haven_rules_wait | bool
  register: haven_applied
  # A host that has just joined needs a moment to report its VMs.
  until: haven_applied.rc == 0 or not (haven_create or haven_newcomers)
  retries: 5
  delay: 2
  changed_when: haven_applied.rc == 0 and (haven_applied.stdout | from_json).changes | length > 0
  check_mode: false

- name: Show the differences and warnings
  ansible.builtin.debug:
    msg: "{{ haven_applied.stdout | from_json }}"
  run_once: true
  when:
    - haven_applied is not skipped
    - haven_applied is changed or 'warnings' in (haven_applied.stdout | from_json)
