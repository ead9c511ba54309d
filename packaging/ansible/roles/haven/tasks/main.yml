---
- name: Gather facts
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", platform, pkg_mgr]
  when: ansible_facts.pkg_mgr is not defined or ansible_facts.hostname is not defined

- name: Check the variables
  ansible.builtin.import_tasks: variables.yml

- name: Look for an installation
  ansible.builtin.command:
    argv: [ls, -d, /usr/sbin/havend, /etc/haven/haven.yaml, /var/lib/haven/removed]
  register: haven_files
  failed_when: haven_files.rc not in [0, 2]
  changed_when: false
  check_mode: false

- name: Note the state of the host
  ansible.builtin.set_fact:
    haven_installed: "{{ '/usr/sbin/havend' in haven_files.stdout_lines }}"
    haven_member: "{{ '/etc/haven/haven.yaml' in haven_files.stdout_lines and '/var/lib/haven/removed' not in haven_files.stdout_lines }}"
    haven_can_create: "{{ not haven_is_witness }}"

- name: Install the packages
  ansible.builtin.include_tasks: install.yml
  when: not haven_installed

- name: Check a member
  ansible.builtin.include_tasks: member.yml
  when: haven_member

- name: Find the cluster
  ansible.builtin.import_tasks: find.yml

- name: Create the cluster
  ansible.builtin.include_tasks: init.yml
  when: haven_create and inventory_hostname == haven_inviter

# Each inclusion runs to its end before the next, so hosts join one at a time.
- name: Join the other hosts
  ansible.builtin.include_tasks: join.yml
  loop: "{{ haven_newcomers }}"
  loop_control:
    loop_var: haven_newcomer
  when:
    - inventory_hostname == haven_newcomer
    - haven_inviter in ansible_play_hosts or not haven_create

- name: Make the rules of the VMs match
  ansible.builtin.include_tasks: rules.yml
  when:
    - haven_rules is not none
    - haven_inviter in ansible_play_hosts or not haven_create
