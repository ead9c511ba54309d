---
# Installed packages are left alone: an upgrade restarts the agent, and goes host by host.
- name: Install from the host's repositories
  ansible.builtin.package:
    name: "{{ haven_packages }}"
    state: present
    use: "{{ haven_package_manager }}"
  when: not haven_package_dir

- name: Find the package files
  ansible.builtin.assert:
    that: haven_found | length == 1
    fail_msg: "haven_package_dir must hold exactly one {{ haven_pattern }}, but has {{ haven_found | length }}. 'make package' builds the packages."
    quiet: true
  vars:
    haven_pattern: "{{ haven_package_dir }}/{{ item }}{{ haven_package_suffix }}"
    haven_found: "{{ query('ansible.builtin.fileglob', haven_pattern) }}"
  loop: "{{ haven_packages }}"
  when: haven_package_dir is truthy

- name: Report the installation in check mode
  ansible.builtin.debug:
    msg: "Would install {{ haven_packages | join(' and ') }} from {{ haven_package_dir }}."
  changed_when: true
  when: haven_package_dir is truthy and ansible_check_mode

- name: Install from the package files
  when: haven_package_dir is truthy and not ansible_check_mode
  vars:
    haven_format: "{{ 'deb' if haven_package_manager == 'apt' else 'rpm' }}"
  block:
    - name: Make a directory for the packages
      ansible.builtin.tempfile:
        state: directory
        prefix: haven-packages.
      register: haven_upload

    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ query('ansible.builtin.fileglob', haven_package_dir ~ '/' ~ item ~ haven_package_suffix) | first }}"
        dest: "{{ haven_upload.path }}/{{ item }}.{{ haven_format }}"
        mode: "0644"
      loop: "{{ haven_packages }}"

    - name: Install the deb packages
      ansible.builtin.apt:
        deb: "{{ haven_upload.path }}/{{ item }}.deb"
      loop: "{{ haven_packages }}"
      when: haven_format == 'deb'

    - name: Install the rpm packages
      ansible.builtin.package:
        name: "{{ [haven_upload.path ~ '/haven-cli.rpm', haven_upload.path ~ '/haven.rpm'] }}"
        state: present
        disable_gpg_check: true  # "make package" does not sign them.
        use: "{{ haven_package_manager }}"
      when: haven_format == 'rpm'
  always:
    - name: Remove the copies
      ansible.builtin.file:
        path: "{{ haven_upload.path }}"
        state: absent
      when: haven_upload.path is defined
