---
# The haven command reads the password from a file. /run is in memory.
- name: Make a file for the BMC password
  ansible.builtin.tempfile:
    path: /run
    prefix: haven-ansible.
  delegate_to: "{{ haven_inviter }}"
  register: haven_secret_file
  when: haven_pass_account

- name: Write the BMC password
  ansible.builtin.copy:
    content: "{{ haven_bmc_password | string }}"
    dest: "{{ haven_secret_file.path }}"
    mode: "0600"
  delegate_to: "{{ haven_inviter }}"
  no_log: true
  diff: false
  when: haven_pass_account
