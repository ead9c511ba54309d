---
- name: Start the services
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: "{{ ['havend'] if haven_is_witness else ['haven-helper', 'havend'] }}"
  register: haven_services
  when: haven_installed or not ansible_check_mode

- name: Check the membership
  when: not ansible_check_mode or haven_installed and haven_services is not changed
  block:
    - name: Wait until the agent reaches a master
      ansible.builtin.command:
        argv: [haven, status, -o, json]
      register: haven_status
      until: haven_status.rc == 0 and not (haven_status.stdout | from_json).stale | default(false)
      retries: 30
      delay: 2
      changed_when: false
      check_mode: false

    - name: Check the name of the cluster
      ansible.builtin.assert:
        that: haven_actual == haven_cluster | string
        fail_msg: >-
          {{ inventory_hostname }} is a member of cluster {{ haven_actual }}, not {{ haven_cluster }}.
          Correct haven_cluster, or first remove the host with 'haven host remove'.
        quiet: true
      vars:
        haven_actual: "{{ (haven_status.stdout | from_json).cluster | string }}"
