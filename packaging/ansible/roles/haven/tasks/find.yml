---
# Chooses the host that invites the others. A cluster is created only if every host in
# haven_hosts is known to have none, also those that --limit or a failure left out of this run.
- name: Sort the hosts of this run
  ansible.builtin.set_fact:
    haven_members: "{{ haven_here | selectattr('haven_member') | map(attribute='inventory_hostname') | list }}"
    haven_others: "{{ haven_here | rejectattr('haven_member') | map(attribute='inventory_hostname') | list }}"
    haven_creators: "{{ haven_here | selectattr('haven_can_create') | map(attribute='inventory_hostname') | list }}"
  vars:
    haven_here: "{{ haven_hosts | select('in', ansible_play_batch) | map('extract', hostvars) | list }}"

- name: Ask the hosts outside this run
  ansible.builtin.shell: |
    test -e /etc/haven/haven.yaml && test ! -e /var/lib/haven/removed || exit {{ haven_no_cluster }}
    haven status -o json
  delegate_to: "{{ item }}"
  loop: "{{ haven_hosts | reject('in', ansible_play_batch) | list }}"
  when: not haven_members and inventory_hostname == haven_others[0]
  register: haven_outside
  ignore_unreachable: true
  failed_when: false
  changed_when: false
  check_mode: false

- name: Choose the host that invites the others
  vars:
    haven_answers: "{{ [] if haven_members else hostvars[haven_others[0]].haven_outside.results | default([]) }}"
    haven_reached: "{{ haven_answers | selectattr('rc', 'defined') | list }}"
    haven_running: "{{ haven_reached | selectattr('rc', 'eq', 0) | list }}"
    haven_empty: "{{ haven_reached | selectattr('rc', 'eq', haven_no_cluster) | map(attribute='item') | list }}"
    # An error of sudo on one host ends the loop above without any answer.
    haven_doubtful: "{{ [] if haven_members else haven_hosts | reject('in', haven_others + haven_empty) | list }}"
    haven_matching: >-
      {{ haven_running | map(attribute='item') | zip(haven_running | map(attribute='stdout') | map('from_json'))
         | selectattr('1.cluster', 'eq', haven_cluster | string) | rejectattr('1.stale', 'true') | map('first') | list }}
  block:
    - name: Refuse to create a second cluster
      ansible.builtin.fail:
        msg: >-
          No member of cluster {{ haven_cluster }} answers, and the role does not create it, because these hosts
          are unreachable, have no master or belong to another cluster: {{ haven_doubtful | join(', ') }}.
          Check them with 'haven status', or take them out of the inventory.
      when: haven_doubtful is truthy and not haven_matching

    - name: Refuse to create a cluster on a witness
      ansible.builtin.fail:
        msg: A witness cannot create the cluster. Include a hypervisor in this run.
      when: not (haven_members or haven_matching or haven_creators)

    - name: Note the choice
      ansible.builtin.set_fact:
        haven_inviter: "{{ (haven_members + haven_matching + haven_creators) | first }}"
        haven_create: "{{ not (haven_members or haven_matching) }}"
        haven_newcomers: "{{ haven_others if haven_members or haven_matching else haven_others | reject('eq', haven_creators[0]) | list }}"
