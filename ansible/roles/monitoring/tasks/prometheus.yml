---
- name: Look for Prometheus
  ansible.builtin.stat:
    path: "{{ _monitoring_config_path }}"
  register: _monitoring_found

# The package starts Prometheus, which has no authentication, and keeps a file that is there.
- name: Choose the address of a new Prometheus
  ansible.builtin.copy:
    content: |
      ARGS="--web.listen-address={{ monitoring_prometheus_listen_address }}"
    dest: /etc/default/prometheus
    mode: "0644"
  when: monitoring_manage_services and not _monitoring_found.stat.exists

- name: Install Prometheus
  ansible.builtin.apt:
    name: prometheus
    install_recommends: false
    cache_valid_time: 3600
  when: monitoring_manage_services and not _monitoring_found.stat.exists

- name: Create the directories for the rules and the cluster
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    mode: "0755"
  loop: ["{{ _monitoring_rules_path | dirname }}", "{{ _monitoring_cluster_dir }}"]

- name: Write the alert rules
  ansible.builtin.copy:
    content: >-
      {{ lookup('file', _monitoring_source ~ '/prometheus/orlop/alerts.yml', rstrip=false)
         | replace('docs/operating/runbook.md', monitoring_runbook_url) }}
    dest: "{{ _monitoring_rules_path }}"
    mode: "0644"
    validate: promtool check rules %s
  notify: Reload Prometheus

# Prometheus rereads the targets and the credentials by itself.
- name: Write the targets
  ansible.builtin.template:
    src: targets.yml.j2
    dest: "{{ _monitoring_cluster_dir }}/targets.yml"
    mode: "0644"

# During a rotation a user has two keys, and the first is the new one.
- name: Write the API key
  ansible.builtin.copy:
    content: >-
      {{ _monitoring_account.api_keys[0] if 'api_keys' in _monitoring_account
         else lookup('file', _monitoring_credential_files['api-key']).split()[0] }}
    dest: "{{ _monitoring_cluster_dir }}/api-key"
    group: "{{ monitoring_prometheus_group }}"
    mode: "0640"
  no_log: true
  diff: false

- name: Write the TLS files
  ansible.builtin.copy:
    src: "{{ _monitoring_credential_files[item] }}"
    dest: "{{ _monitoring_cluster_dir }}/{{ item }}"
    group: "{{ monitoring_prometheus_group }}"
    mode: "0640"
  loop: [ca.pem, client.pem, client.key]
  when: _monitoring_credential_files[item] != ''
  diff: false
  notify: Reload Prometheus

- name: Read the permissions of prometheus.yml
  ansible.builtin.stat:
    path: "{{ _monitoring_config_path }}"
    follow: true
  register: _monitoring_config_file

# It may hold the secrets of other jobs.
- name: Read prometheus.yml
  ansible.builtin.slurp:
    src: "{{ _monitoring_config_path }}"
  register: _monitoring_config
  no_log: true
  when: _monitoring_config_file.stat.exists

# Prometheus can include jobs from other files only since 2.43, and Debian 12 has 2.42. The new
# file is checked beside the old one, because it may contain relative paths.
- name: Add the job and the rules to prometheus.yml
  ansible.builtin.copy:
    content: "{{ _monitoring_new | to_nice_yaml(indent=2, sort_keys=false) }}"
    dest: "{{ _monitoring_config_path }}"
    mode: "{{ _monitoring_config_file.stat.mode | default('0644') }}"
    follow: true
    backup: true
    validate: >-
      sh -c 'install -m 600 "$1" "$2" && promtool check config "$2"; code=$?; rm -f "$2";
      exit $code' sh %s {{ (_monitoring_config_path ~ '.new') | quote }}
  vars:
    _monitoring_old: "{{ _monitoring_config.content | default('') | b64decode | from_yaml or {} }}"
    _monitoring_job: "{{ lookup('template', 'job.yml.j2') | from_yaml }}"
    _monitoring_jobs: "{{ _monitoring_old.scrape_configs | default([], true) }}"
    _monitoring_rule_files: "{{ _monitoring_old.rule_files | default([], true) }}"
    _monitoring_changes:
      rule_files: "{{ [_monitoring_rule_files, _monitoring_rules_path] | flatten | unique }}"
      scrape_configs: >-
        {{ [_monitoring_jobs | rejectattr('job_name', 'eq', _monitoring_job.job_name) | list,
            _monitoring_job] | flatten }}
    _monitoring_new: "{{ _monitoring_old | combine(_monitoring_changes) }}"
  when: >-
    _monitoring_job not in _monitoring_jobs or _monitoring_rules_path not in _monitoring_rule_files
  diff: false
  notify: Reload Prometheus

- name: Start Prometheus
  ansible.builtin.systemd_service:
    name: prometheus
    state: started
    enabled: true
  when: monitoring_manage_services and not ansible_check_mode
