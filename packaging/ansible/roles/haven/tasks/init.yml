---
- name: Report the new cluster in check mode
  ansible.builtin.debug:
    msg: "Would create cluster {{ haven_cluster }} on {{ haven_name }}."
  changed_when: true
  when: ansible_check_mode

- name: Create the cluster on this host
  when: not ansible_check_mode
  vars:
    haven_pass_account: "{{ haven_has_bmc }}"
  block:
    - name: Hand over the BMC password
      ansible.builtin.import_tasks: password.yml

    - name: Run haven init
      ansible.builtin.command:
        argv: >-
          {{ ['haven', 'init', '--no-input', '-o', 'json', '--cluster', haven_cluster | string, '--name', haven_name,
              '--store', haven_store, '--bmc', haven_bmc]
             + (['--fence-action', haven_action] if haven_action else [])
             + ([] if haven_lease == '' else ['--lease'] if haven_lease | bool else ['--lease=false'])
             + (['--set', 'hosts."' ~ haven_name | lower ~ '".zone=' ~ haven_zone] if haven_zone else [])
             + haven_address_args + haven_account_args + haven_init_args }}
      register: haven_init
      changed_when: haven_init.rc == 0 and (haven_init.stdout | from_json).changed

    - name: Show what is left to do
      ansible.builtin.debug:
        msg: >-
          {{ ['Move /etc/haven/ca.key to a safe place off this host. No host needs it.']
             + haven_result.warnings | default([])
             + (['For a host that loses all power: ' ~ haven_result.power_loss] if 'power_loss' in haven_result else []) }}
      vars:
        haven_result: "{{ haven_init.stdout | from_json }}"
  always:
    - name: Remove the BMC password
      ansible.builtin.file:
        path: "{{ haven_secret_file.path }}"
        state: absent
      when: haven_secret_file.path is defined
