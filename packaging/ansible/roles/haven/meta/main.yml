---
galaxy_info:
  role_name: haven
  namespace: haven_ha
  author: The Haven authors
  description: Install Haven, create a cluster and join hosts to it
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [all]
    - name: EL
      versions: [all]
dependencies: []
