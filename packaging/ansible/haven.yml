---
# Installs Haven on the inventory's group "haven", and makes one cluster of those hosts.
# See docs/recipes/ansible.md.
- name: Set up a Haven cluster
  hosts: haven
  become: true
  gather_facts: false
  roles:
    - haven
