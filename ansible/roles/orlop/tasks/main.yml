---
# On all hosts before any is changed: after an interrupted run, their cluster keys can differ.
- name: Check that a running node can accept the changes
  ansible.builtin.import_tasks: before_update.yml
  when: _orlop_was_running

- name: Prepare the certificates and the API keys
  ansible.builtin.import_tasks: credentials.yml

- name: Install Node.js and the release
  ansible.builtin.import_tasks: install.yml

# Running nodes are left to update.yml, which changes one at a time.
- name: Configure and start a node that is not running
  ansible.builtin.include_tasks: start.yml
  when: not _orlop_was_running
