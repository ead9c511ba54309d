---
# no_log also hides why a task failed, so a second task reports the command's error output,
# which never holds a token or a password.
- name: Report the join in check mode
  ansible.builtin.debug:
    msg: "Would join {{ haven_name }} to cluster {{ haven_cluster }} through {{ haven_inviter }}."
  changed_when: true
  when: ansible_check_mode

- name: Join this host
  when: not ansible_check_mode
  vars:
    haven_pass_account: "{{ haven_has_bmc and haven_bmc_own_account | bool }}"
  block:
    - name: Hand over the BMC password
      ansible.builtin.import_tasks: password.yml

    - name: Run haven host add
      ansible.builtin.command:
        argv: >-
          {{ ['haven', 'host', 'add', haven_name, '-o', 'json', '--by', 'ansible']
             + (['--witness'] if haven_is_witness else ['--bmc', haven_bmc])
             + (['--zone', haven_zone | string] if haven_zone else [])
             + haven_address_args + haven_account_args + haven_add_args }}
      delegate_to: "{{ haven_inviter }}"
      register: haven_invitation
      no_log: true
      failed_when: false
      changed_when: haven_invitation.rc | default(1) == 0

    - name: Report a refused invitation
      ansible.builtin.fail:
        msg: "{{ haven_inviter }} could not invite {{ haven_name }}: {{ haven_invitation.stderr | default('', true) or haven_invitation.msg }}"
      when: haven_invitation is not changed

    - name: Run haven join
      ansible.builtin.command:
        argv: "{{ ['haven', 'join', '-', '-o', 'json'] + haven_address_args + haven_join_args }}"
        stdin: "{{ (haven_invitation.stdout | from_json).token }}"
      register: haven_join
      no_log: true
      failed_when: false
      changed_when: haven_join.rc | default(1) == 0

    - name: Report a failed join
      ansible.builtin.fail:
        msg: "{{ haven_name }} could not join: {{ haven_join.stderr | default('', true) or haven_join.msg }}"
      when: haven_join is not changed

    - name: Show warnings
      ansible.builtin.debug:
        msg: "{{ haven_warnings }}"
      vars:
        haven_warnings: "{{ (haven_invitation.stdout | from_json).warnings | default([]) + (haven_join.stdout | from_json).warnings | default([]) }}"
      when: haven_warnings | length > 0
  always:
    - name: Remove the BMC password
      ansible.builtin.file:
        path: "{{ haven_secret_file.path }}"
        state: absent
      delegate_to: "{{ haven_inviter }}"
      when: haven_secret_file.path is defined
